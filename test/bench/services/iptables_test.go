//go:build system

package services

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// These are the variants of the iptables programs that kube-proxy can call.
const iptablesNFT, iptablesLegacy = "nft", "legacy"

var iptablesPrograms = []string{"iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore"}

// useIPTablesVariant makes the test's child processes call one variant of iptables, whichever is the machine's default.
func useIPTablesVariant(t *testing.T, variant string) {
	program, err := exec.LookPath("xtables-" + variant + "-multi")
	must(t, err)
	dir := t.TempDir()
	for _, name := range iptablesPrograms {
		if variant == iptablesNFT {
			must(t, os.Symlink(program, filepath.Join(dir, name)))
			continue
		}
		// By default, all network namespaces and both IP families share one lock. A long IPv4 sync then makes the IPv6
		// sync fail, and kube-proxy waits 30 s before it retries.
		family, _, _ := strings.Cut(name, "-")
		script := fmt.Sprintf("#!/bin/sh\nXTABLES_LOCKFILE=%q exec %q %s \"$@\"\n", filepath.Join(dir, family+".lock"), program, name)
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700))
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}
