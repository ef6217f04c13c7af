package catalog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func newCatalog(t *testing.T, objects ...string) Catalog {
	c := Catalog{Store: destinationtest.Directory(t), Password: "0123456789abcdef"}
	for _, name := range objects {
		must(t, c.write(t.Context(), name, []byte("x")))
	}
	return c
}

func writeSet(t *testing.T, c Catalog, id string, sequence int64, outcome sitebackup.Outcome) {
	volume := sitebackup.Volume{VolumeResult: sitebackup.VolumeResult{Outcome: outcome, Reason: "<é>", Data: sitebackup.Data{Repository: "pvc-a-1"}}}
	must(t, c.WriteSet(t.Context(), sitebackup.Set{
		ID: id, Sequence: sequence, Finished: time.Unix(sequence, 0), Site: sitebackup.Data{Repository: "site-1"}, Volumes: []sitebackup.Volume{volume},
	}))
}

func wantSets(t *testing.T, c Catalog, want string) {
	t.Helper()
	sets, err := c.Sets(t.Context())
	must(t, err)
	var got []string
	for _, s := range sets {
		text := s.ID + " " + string(s.State)
		if !s.Verified.IsZero() {
			text += " verified"
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("got sets %q, want %s", got, want)
	}
}

func TestSets_StateFollowsVolumesAndChecks(t *testing.T) {
	c := newCatalog(t, "sets/notes.txt")
	writeSet(t, c, "9", 1, sitebackup.Saved) // The clock was ahead.
	writeSet(t, c, "2", 2, sitebackup.Failed)
	writeSet(t, c, "3", 3, sitebackup.Excluded)
	wantSets(t, c, "3 complete, 2 partial, 9 complete")
	must(t, c.WriteCheck(t.Context(), "site-1", sitebackup.Check{Time: time.Unix(2, 0)}))
	wantSets(t, c, "3 complete, 2 partial verified, 9 complete")
	must(t, c.WriteCheck(t.Context(), "pvc-a-1", sitebackup.Check{Time: time.Unix(9, 0), Damage: "bad pack"}))
	must(t, c.DeleteSet(t.Context(), "2"))
	wantSets(t, c, "3 complete, 9 damaged")
	must(t, c.write(t.Context(), checkObject("site-1"), []byte("{")))
	wantSets(t, c, "3 damaged, 9 damaged")
}

func TestSets_CorruptManifestIsNotSkipped(t *testing.T) {
	c := newCatalog(t)
	writeSet(t, c, "1", 1, sitebackup.Saved)
	writeSet(t, c, "2", 2, sitebackup.Failed)
	first, err := c.read(t.Context(), manifestObject("1"))
	must(t, err)
	second, err := c.read(t.Context(), manifestObject("2"))
	must(t, err)
	for _, content := range [][]byte{nil, second[:40], first, bytes.ReplaceAll(second, []byte("failed"), []byte("saved"))} {
		must(t, c.write(t.Context(), manifestObject("2"), content))
		wantSets(t, c, "2 damaged, 1 complete")
		_, err := c.Find(t.Context(), sitebackup.LatestSet)
		wantError(t, err, "newest complete set is 1")
	}
}

type unreadableStore struct{ sitebackup.ObjectStore }

func (unreadableStore) Get(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, errors.New("connection lost")
}

func TestSets_FailsOnReadErrorOrNewerFormat(t *testing.T) {
	c := newCatalog(t)
	must(t, c.WriteSet(t.Context(), sitebackup.Set{ID: "1", Format: sitebackup.Format + 1}))
	_, err := c.Sets(t.Context())
	wantError(t, err, "later release")
	_, err = Catalog{Store: unreadableStore{c.Store}}.Sets(t.Context())
	wantError(t, err, "connection lost")
}

// Existing backups depend on these values, which are from a separate implementation of RFC 5869.
func TestDerivedKeys_AreStable(t *testing.T) {
	c := Catalog{Password: "0123456789abcdef"}
	for got, want := range map[string]string{
		string(c.PasswordOf("site-2")):  "0123456789abcdef",
		string(c.PasswordOf("pvc-a-1")): "48775d0411eb8062920348781971457b057dc93f194dc3067dd19bc20270faeb",
		c.mac([]byte("{}")):             "7eab9b60dfb83818ec7372d92c0160292c10c8388c5a8f4abb09281195141da6",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOpen_NeedsMarkerAndKey(t *testing.T) {
	c := newCatalog(t)
	key, err := age.GenerateX25519Identity()
	must(t, err)
	other, err := age.GenerateX25519Identity()
	must(t, err)
	_, _, err = Open(t.Context(), c.Store, key)
	wantError(t, err, "controld backup init")
	sealed, err := SealPassword(c.Password, key.Recipient())
	must(t, err)
	must(t, WriteMarker(t.Context(), c.Store, sitebackup.Marker{ID: "a", SealedPassword: sealed}))
	if got, _, err := Open(t.Context(), c.Store, key); err != nil || got.Password != c.Password {
		t.Errorf("got %v or another password, want the sealed password", err)
	}
	_, _, err = Open(t.Context(), c.Store, other)
	wantError(t, err, "does not open")
}

func wantWritable(t *testing.T, c Catalog, base, want string, wantInit bool, wantObjects int) {
	t.Helper()
	got, needsInit, err := c.Writable(t.Context(), base)
	must(t, err)
	if objects, err := c.objects(t.Context(), got); err != nil || got != want || needsInit != wantInit || len(objects) != wantObjects {
		t.Errorf("got %s, init %t, objects %q, error %v; want %s, %t, %d objects", got, needsInit, objects, err, want, wantInit, wantObjects)
	}
}

func TestWritable_VolumeGenerations(t *testing.T) {
	c := newCatalog(t, "repositories/pvc-a-1/config", "repositories/pvc-unfinished-1/keys/k", "repositories/pvc-lost-1/snapshots/s")
	wantWritable(t, c, "pvc-unfinished", "pvc-unfinished-1", true, 0)
	wantWritable(t, c, "pvc-lost", "pvc-lost-2", true, 0)
	wantWritable(t, c, "pvc-a", "pvc-a-1", false, 1)
	must(t, c.WriteCheck(t.Context(), "pvc-a-1", sitebackup.Check{Damage: "bad pack"}))
	wantWritable(t, c, "pvc-a", "pvc-a-2", true, 0)
	must(t, c.DeleteRepository(t.Context(), "pvc-a-1"))
	wantWritable(t, c, "pvc-a", "pvc-a-2", true, 0)
	wantError(t, c.DeleteRepository(t.Context(), ""), "not a valid name")
	if got, err := c.Repositories(t.Context()); err != nil || fmt.Sprint(got) != "[pvc-lost-1]" {
		t.Errorf("got %v and %v, want only the repository that has lost its config", got, err)
	}
}

func TestWritable_SiteInheritsIntactKeys(t *testing.T) {
	c := newCatalog(t, "repositories/site-1/config", "repositories/site-1/snapshots/s")
	keyID := func(key string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key))) }
	for _, key := range []string{"a", "b"} {
		must(t, c.write(t.Context(), repositoryPath("site-1", "keys", keyID(key)), []byte(key)))
	}
	must(t, c.WriteCheck(t.Context(), "site-1", sitebackup.Check{Damage: "bad pack"}))
	wantWritable(t, c, Site, "site-2", false, 3)
	must(t, errors.Join(c.DeleteRepository(t.Context(), "site-1"), c.DeleteRepository(t.Context(), "site-2")))
	wantWritable(t, c, Site, "site-2", false, 3)
	must(t, c.write(t.Context(), repositoryPath("site-2", "keys", keyID("a")), []byte("damaged")))
	must(t, c.WriteCheck(t.Context(), "site-2", sitebackup.Check{Damage: "bad key"}))
	wantWritable(t, c, Site, "site-3", true, 0)
}

func TestReadJSON_DocumentPastALimitIsCorrupt(t *testing.T) {
	c := newCatalog(t)
	for name, content := range map[string]string{
		"values": `{"unknown": [` + strings.Repeat("0,", 4_000_000) + "0]}",
		"depth":  `{"unknown": ` + strings.Repeat("[", 201) + strings.Repeat("]", 201) + "}",
	} {
		must(t, c.write(t.Context(), name, []byte(content)))
		if _, err := readJSON[sitebackup.Check](t.Context(), c, name); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want %v", name, err, ErrCorrupt)
		}
	}
}
