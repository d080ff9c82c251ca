//go:build unix

package rondo

import (
	"errors"
	"math"
	"syscall"
)

// openFilesLimit returns the soft limit, which Go has raised towards the hard one at the program's start.
func openFilesLimit() int64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return openFilesAssumed
	}
	return int64(min(limit.Cur, math.MaxInt32))
}

// isShortage reports whether the process or the system has no descriptor left.
func isShortage(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
