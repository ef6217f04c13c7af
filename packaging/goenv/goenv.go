// Package goenv has the settings with which Tripod and its tests run the go command.
//
// The Makefile and the scripts read GOFLAGS from the file flags in this folder. Go's build cache is keyed by these
// flags, so a build with others compiles Kubernetes a second time. The flags omit DWARF, because the programs are linked
// without it, and stack traces and race reports use Go's own tables.
package goenv

import (
	_ "embed"
	"strings"
)

//go:embed flags
var flags string

// Variables returns the settings in the form of os.Environ.
func Variables() []string { return []string{"CGO_ENABLED=0", "GOFLAGS=" + strings.TrimSpace(flags)} }
