//go:build !unix

package rondo

import (
	"errors"
	"syscall"
)

// The errors with which Windows refuses a socket.
const (
	wsaTooManySockets = syscall.Errno(10024)
	wsaNoBufferSpace  = syscall.Errno(10055)
)

func openFilesLimit() int64 { return openFilesAssumed }

// isShortage reports whether the process or the system has no socket left.
func isShortage(err error) bool {
	return errors.Is(err, wsaTooManySockets) || errors.Is(err, wsaNoBufferSpace)
}
