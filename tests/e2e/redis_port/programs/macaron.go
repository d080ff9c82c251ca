// Macaron's sessions. Usage: go run macaron.go HOST PORT
package main

import (
	"fmt"
	"log"
	"net"
	"net/http/httptest"
	"os"

	"github.com/go-macaron/session"
	_ "github.com/go-macaron/session/redis"
	"gopkg.in/macaron.v1"
)

func main() {
	app := macaron.New()
	address := net.JoinHostPort(os.Args[1], os.Args[2])
	app.Use(session.Sessioner(session.Options{Provider: "redis", ProviderConfig: "addr=" + address}))
	app.Get("/visit", func(store session.Store) string {
		visits, _ := store.Get("visits").(int)
		return fmt.Sprint(visits+1, store.Set("visits", visits+1))
	})
	// A new session ID is a RENAME.
	app.Get("/login", func(context *macaron.Context, store session.Store) string {
		_, err := store.RegenerateId(context)
		return fmt.Sprint(err)
	})
	app.Get("/leave", func(context *macaron.Context, store session.Store) string {
		return fmt.Sprint(store.Flush(), store.Destory(context))
	})
	cookie := ""
	for _, step := range [][2]string{
		{"/visit", "1 <nil>"}, {"/visit", "2 <nil>"}, {"/login", "<nil>"}, {"/visit", "3 <nil>"},
		{"/leave", "<nil> <nil>"}, {"/visit", "1 <nil>"},
	} {
		request, answer := httptest.NewRequest("GET", step[0], nil), httptest.NewRecorder()
		request.Header.Set("Cookie", cookie)
		app.ServeHTTP(answer, request)
		if answer.Body.String() != step[1] {
			log.Fatalf("%s answers %q instead of %q", step[0], answer.Body, step[1])
		}
		for _, set := range answer.Result().Cookies() {
			cookie = set.Name + "=" + set.Value
		}
	}
}
