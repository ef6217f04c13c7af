// Package sysctl enforces the kernel settings that a daemon needs. `sysctl --system`, a file in /etc/sysctl.d or
// another program can change them at any time.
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
	// Default, if set, is the kernel's default value. Only that value is replaced, because any other is an operator's
	// choice.
	Default string
	// AtLeast also accepts numbers above Value.
	AtLeast bool
	// Optional skips the setting while the kernel does not have it.
	Optional bool
}

// procSysDir is the sysctl directory. Tests replace it.
var procSysDir = "/proc/sys"

func (s Setting) path() string {
	return filepath.Join(procSysDir, strings.NewReplacer(".", "/", "/", ".").Replace(s.Name))
}

func (s Setting) accepts(have string) bool {
	if have == s.Value || s.Default != "" && have != s.Default {
		return true
	}
	h, herr := strconv.ParseInt(have, 10, 64)
	w, werr := strconv.ParseInt(s.Value, 10, 64)
	return s.AtLeast && herr == nil && werr == nil && h >= w
}

// Enforcer applies settings and detects later changes to them. The zero value is ready to use. It is not safe for
// concurrent use.
type Enforcer struct {
	appliedSettingNames map[string]bool // the settings that have had an acceptable value, by name
}

// Enforce writes every setting whose value is not acceptable. It returns those that were changed since an earlier call,
// as NAME=VALUE with the value that it found. A failed write is an error, unless the setting is Optional and /proc/sys
// is read-only, as in a container.
func (k *Enforcer) Enforce(settings ...Setting) (reset []string, err error) {
	if k.appliedSettingNames == nil {
		k.appliedSettingNames = map[string]bool{}
	}
	var errs []error
	for _, s := range settings {
		b, err := os.ReadFile(s.path())
		have := strings.TrimSpace(string(b))
		if s.Optional && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && s.accepts(have) {
			k.appliedSettingNames[s.Name] = true
			continue
		}
		if err == nil {
			err = os.WriteFile(s.path(), []byte(s.Value), 0o644)
		}
		switch {
		case err == nil:
			if k.appliedSettingNames[s.Name] {
				reset = append(reset, s.Name+"="+have)
			}
			k.appliedSettingNames[s.Name] = true
		case s.Optional && (errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS)):
		default:
			errs = append(errs, fmt.Errorf("set %s to %s: %w: set it in this host's sysctl configuration", s.Name, s.Value, err))
		}
	}
	return reset, errors.Join(errs...)
}
