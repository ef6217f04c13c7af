package appinstall

import (
	"context"
	"os"
	"os/exec"
	"strings"
)

// calledByMaintainerScript reports whether a maintainer script of the named Debian package is running this command.
func calledByMaintainerScript(name string) bool { return os.Getenv("DPKG_MAINTSCRIPT_PACKAGE") == name }

// dpkgField returns a field of a package in dpkg's database, or "" if it cannot be read.
func dpkgField(ctx context.Context, name, field string) string {
	out, err := exec.CommandContext(ctx, "dpkg-query", "--show", "--showformat=${"+field+"}", "--", name).Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// controldIsBeingRemoved reports whether the running apt is going to remove controld. apt marks all packages that it
// will remove before it runs the first script, and it removes the packages that depend on controld first.
func controldIsBeingRemoved(ctx context.Context) bool {
	selection := dpkgField(ctx, "controld", "db:Status-Want")
	return selection == "deinstall" || selection == "purge"
}
