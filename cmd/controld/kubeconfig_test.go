package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseLifetime_DaysAndDurations(t *testing.T) {
	for s, want := range map[string]time.Duration{"90d": 90 * 24 * time.Hour, " 1 D": 24 * time.Hour, "12h": 12 * time.Hour, "1h30m": 90 * time.Minute} {
		if d, err := parseLifetime(s); err != nil || d != want {
			t.Errorf("%q: got %v, %v, want %v", s, d, err, want)
		}
	}
	for _, s := range []string{"", "d", "90", "0d", "-1d", "-1h", "1.5d", "99999999d", "a year"} {
		if d, err := parseLifetime(s); err == nil {
			t.Errorf("%q: got %v, want an error", s, d)
		}
	}
}

func TestSplitGroups_ListsAndLDAPNames(t *testing.T) {
	got := splitGroups([]string{"dev, ops", "cn=admins,ou=site", "qa"})
	if want := []string{"dev", "ops", "cn=admins,ou=site", "qa"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWriteKubeconfig_OnlyCreatesNewFiles(t *testing.T) {
	dir := t.TempDir()
	typo := filepath.Join(dir, "nosuch", "x.yaml")
	if err := writeKubeconfig(typo, []byte("k")); err == nil || !strings.Contains(err.Error(), "there is no directory "+filepath.Dir(typo)) {
		t.Errorf("missing directory: got %v, want an error that names it", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got files %v, %v, want none", left, err)
	}
	path := filepath.Join(dir, "x.yaml")
	if err := writeKubeconfig(path, []byte("k")); err != nil {
		t.Fatal(err)
	}
	if i, err := os.Stat(path); err != nil || i.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", i, err)
	}
	if err := writeKubeconfig(path, []byte("other")); err == nil || !strings.Contains(err.Error(), "x.yaml exists") {
		t.Errorf("an existing file: got %v, want an error with \"x.yaml exists\"", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "k" {
		t.Errorf("got the content %q and %v, want the file unchanged", got, err)
	}
}
