// Package resolvconf reads the host's resolver configuration as it applies to pods.
package resolvconf

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// ResolvedStub is the address of systemd-resolved's stub resolver.
const ResolvedStub = "127.0.0.53"

// Config is the content of a resolv.conf file.
type Config struct {
	Path                       string
	Servers, Searches, Options []string
	// BehindResolved is true if the host reaches Servers through systemd-resolved.
	BehindResolved bool
}

// Files locates the configuration.
type Files struct {
	Main string
	// Resolved replaces Main if that names a stub of systemd-resolved. Pods cannot reach the stub.
	Resolved string
}

// Host returns the standard files, or only override if it is not empty.
func Host(override string) Files {
	if override != "" {
		return Files{Main: override}
	}
	return Files{Main: "/etc/resolv.conf", Resolved: "/run/systemd/resolve/resolv.conf"}
}

// Read returns the configuration. A missing file counts as an empty one.
func (f Files) Read() (Config, error) {
	text, err := inputlimit.File.ReadFile(f.Main)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Config{}, fmt.Errorf("resolver configuration of the host: %w", err)
	}
	config := parse(f.Main, string(text))
	if slices.Contains(config.Servers, ResolvedStub) {
		if text, err := inputlimit.File.ReadFile(f.Resolved); err == nil {
			config = parse(f.Resolved, string(text))
			config.BehindResolved = true
		}
	}
	return config, nil
}

func parse(path, text string) Config {
	out := Config{Path: path}
	for line := range strings.FieldsFuncSeq(strings.TrimPrefix(text, "\ufeff"), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		switch f[0] {
		case "nameserver":
			out.Servers = append(out.Servers, f[1:min(2, len(f))]...)
		case "search":
			out.Searches = nil // the last one counts
			for _, s := range f[1:] {
				if s != "." { // systemd-resolved writes it for an empty list, and it breaks musl's resolver
					out.Searches = append(out.Searches, strings.TrimSuffix(s, "."))
				}
			}
		case "options":
			for _, option := range f[1:] {
				out.Options = SetOption(out.Options, option)
			}
		}
	}
	return out
}

// SetOption adds a resolver option, NAME or NAME:VALUE, in place of an earlier one of that name.
func SetOption(options []string, option string) []string {
	name, _, _ := strings.Cut(option, ":")
	return append(slices.DeleteFunc(options, func(s string) bool { return s == name || strings.HasPrefix(s, name+":") }), option)
}
