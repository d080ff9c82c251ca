package rondo

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// renewCertificate gives the node a new self-signed certificate, closes its connections, and returns the CA file.
func (n *fakeNode) renewCertificate() []byte {
	key := ed25519.NewKeyFromSeed([]byte(randomID()))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	certificate := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	n.locked(func() { n.tls = &tls.Config{Certificates: []tls.Certificate{certificate}} })
	n.disconnect()
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (n *fakeNode) hasLogin(login string) bool {
	hellos := n.received(opHello)
	return len(hellos) > 0 && bytes.HasSuffix(hellos[len(hellos)-1].body, []byte(clientName+login))
}

func TestAChangedCAFileAppliesToNewConnections(t *testing.T) {
	node, path := startFakeNode(t), filepath.Join(t.TempDir(), "ca.pem")
	must(0, os.WriteFile(path, node.renewCertificate(), 0o600))
	keys := node.keyspace(t, "default", WithCAFile(path))
	renewed := node.renewCertificate()
	eventually(t, "rejected", func() bool { return errors.Is(errorOf(keys.Get(ctx, "a")), ErrRejected) })
	must(0, os.WriteFile(path, renewed, 0o600))
	eventually(t, "trusted", func() bool { return errorOf(keys.Get(ctx, "a")) == nil })
	for _, damage := range []func() error{
		func() error { return os.Truncate(path, 20) },
		func() error { return os.Remove(path) },
	} {
		must(0, damage())
		node.disconnect()
		must(keys.Get(ctx, "a"))
	}
}

func TestTheLoginFunctionIsCalledForEachConnection(t *testing.T) {
	node := startFakeNode(t)
	var calls atomic.Int64
	keys := node.keyspace(t, "default", WithLoginFunc(func(context.Context) (string, string, error) {
		switch calls.Add(1) {
		case 1:
			return "shop", "old", nil
		case 2:
			return "", "", &tls.CertificateVerificationError{Err: errors.New("of the program's secret store")}
		case 3:
			panic("broken")
		}
		return "shop", "new", nil
	}))
	node.disconnect()
	if must(keys.Get(ctx, "a")); !node.hasLogin("shop:new") {
		t.Error("the new password was not sent")
	}
}

func TestNoOutputHasThePassword(t *testing.T) {
	const password = "hunter2"
	node := startFakeNode(t)
	option := WithLogin("shop", password)
	client := connectTo(t, []string{node.address}, option)
	client.Close()
	values := []any{option, client, client.Keyspace("default"), reflect.ValueOf(client.settings)}
	addresses := []string{"rondo://shop:%s@a.test", "shop:%s@a.test", "shop:%s@a.test:1", "rondo://shop:%s"}
	for _, address := range addresses {
		values = append(values, errorOf(Connect(ctx, []string{fmt.Sprintf(address, password)}, quiet, noDialer)))
	}
	for _, value := range values {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%d"} {
			if text := fmt.Sprintf(verb, value); strings.Contains(text, password) {
				t.Error(text)
			}
		}
	}
}
