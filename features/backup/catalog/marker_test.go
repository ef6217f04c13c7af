package catalog_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

func TestOpen_SurvivesTheLossOfTheMarker(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, ctx, password := t.TempDir(), t.Context(), catalog.NewPassword()
	s, file := destination.Directory(dir), filepath.Join(dir, sitebackup.RootDir, sitebackup.MarkerObject)
	key, err := age.GenerateX25519Identity()
	check(err)
	sealed, err := catalog.SealPassword(password, key.Recipient())
	check(err)
	for name, damage := range map[string]func() error{
		"deleted":   func() error { return os.Remove(file) },
		"truncated": func() error { return os.Truncate(file, 10) },
		"damaged password": func() error {
			return catalog.WriteMarker(ctx, s, sitebackup.Marker{ID: "a", SealedPassword: sealed[:len(sealed)-1]})
		},
	} {
		check(catalog.WriteMarker(ctx, s, sitebackup.Marker{ID: "a", SealedPassword: sealed}))
		check(catalog.CopyMarker(ctx, s))
		check(damage())
		if got, _, err := catalog.Open(ctx, s, key); err != nil || got.Password != password {
			t.Errorf("%s: got another password or the error %v, want the site password", name, err)
		}
	}
}

func TestReadMarker_NamesTheCauseOnce(t *testing.T) {
	dir := t.TempDir()
	for path, want := range map[string]string{dir: "initialized: mount the disk, or", dir + "/missing": "the directory does not exist"} {
		_, err := catalog.ReadMarker(t.Context(), destination.Directory(path))
		if !errors.Is(err, catalog.ErrNotInitialized) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an uninitialized destination with %q", err, want)
		}
	}
	if _, err := catalog.ReadMarker(t.Context(), destination.Directory("/dev/null")); err == nil || strings.Count(err.Error(), "read destination.json") != 1 {
		t.Errorf("got %v, want an error that names the call once", err)
	}
}
