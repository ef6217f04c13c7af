// Package sysctl keeps kernel settings at what a daemon needs, though `sysctl --system`, a file under /etc/sysctl.d or
// another program may set them otherwise at any time.
package sysctl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Setting is one of the files below /proc/sys, in the network namespace of the calling thread.
type Setting struct {
	Name  string // as sysctl(8) prints it, such as net.ipv4.ip_forward; a dot in a link's name is a slash
	Value string
	// Default, if not empty, is the kernel's own value: only that one is replaced, another one is an operator's choice.
	Default string
	// AtLeast: a number that is higher is right too.
	AtLeast bool
	// Optional: a kernel that does not have the setting (yet) needs none.
	Optional bool
}

// root is where the settings are; tests have one of their own.
var root = "/proc/sys"

func (s Setting) path() string {
	return filepath.Join(root, strings.NewReplacer(".", "/", "/", ".").Replace(s.Name))
}

func (s Setting) fits(have string) bool {
	if have == s.Value || s.Default != "" && have != s.Default {
		return true
	}
	h, herr := strconv.ParseInt(have, 10, 64)
	w, werr := strconv.ParseInt(s.Value, 10, 64)
	return s.AtLeast && herr == nil && werr == nil && h >= w
}

// Keeper keeps settings. The zero value is ready; one caller at a time.
type Keeper struct {
	right map[string]bool // by name: it was right when last looked at
}

// Keep makes the settings that are not right, and returns those among them that had been right before, with the values
// that somebody gave them, as NAME=VALUE. A setting that cannot be written is an error with the next step, but where it
// is Optional and /proc/sys is read-only (in a container).
func (k *Keeper) Keep(settings ...Setting) (reset []string, err error) {
	if k.right == nil {
		k.right = map[string]bool{}
	}
	var errs []error
	for _, s := range settings {
		b, err := os.ReadFile(s.path())
		have := strings.TrimSpace(string(b))
		if s.Optional && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && s.fits(have) {
			k.right[s.Name] = true
			continue
		}
		if err == nil {
			err = os.WriteFile(s.path(), []byte(s.Value), 0o644)
		}
		switch {
		case err == nil:
			if k.right[s.Name] {
				reset = append(reset, s.Name+"="+have)
			}
			k.right[s.Name] = true
		case s.Optional && (errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS)):
		default:
			errs = append(errs, fmt.Errorf("set %s to %s: %w: set it with sysctl where this host is configured", s.Name, s.Value, err))
		}
	}
	return reset, errors.Join(errs...)
}
