package snapshot

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

const confidential = "a value that only the cluster may read"

// stateDirOf returns a state directory that contains all temporary directories of a test.
func stateDirOf(t *testing.T) string {
	t.Helper()
	dir := filepath.Dir(t.TempDir())
	if _, err := pkiDir(dir).Generations(); err != nil {
		installNewCA(t, dir)
	}
	return dir
}

func installNewCA(t *testing.T, stateDir string) {
	t.Helper()
	first, err := pki.FirstGeneration(time.Now())
	noError(t, err)
	_, err = pkiDir(stateDir).Adopt([]pki.Generation{first}, time.Now())
	noError(t, err)
}

// testPeer has a store with a sealed document, and a schedule.
type testPeer struct {
	*Schedule
	t        *testing.T
	keys     Keys
	recovery string
	document seal.Contents
}

// newTestPeer keeps its snapshots in dir, or in its state directory if dir is empty.
func newTestPeer(t *testing.T, dir string, destinations ...Destination) *testPeer {
	p := &testPeer{t: t, keys: Keys{StateDir: t.TempDir(), Dir: dir}}
	if dir == "" {
		p.keys.Dir = filepath.Join(p.keys.StateDir, "snapshots")
	}
	installNewCA(t, p.keys.StateDir)
	var err error
	p.Schedule, err = New(Config{
		Log: slog.New(slog.DiscardHandler), Dir: p.keys.Dir, StateDir: p.keys.StateDir, Settings: fixed(time.Hour, 3, destinations...), Store: sample(t, 1),
		Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 0xa1} }, Uploads: func() bool { return true },
		Verify: func(ctx context.Context, path string, o etcddb.Options) (Report, error) {
			return Verify(ctx, path, o, Checks{})
		},
	})
	noError(t, err)
	p.put("/registry/configmaps/shop/settings", []byte(confidential))
	p.replaceRecoveryKey()
	return p
}

func (p *testPeer) put(key string, value []byte) {
	noError(p.t, p.cfg.Store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}).Err)
}

func (p *testPeer) writeDocument() {
	var err error
	p.document.Authorities, err = pkiDir(p.keys.StateDir).Generations()
	noError(p.t, err)
	sealed, err := seal.Seal(p.document)
	noError(p.t, err)
	p.put(seal.Key, sealed)
}

func (p *testPeer) replaceRecoveryKey() {
	var err error
	p.recovery, _, err = seal.NewRecoveryKey()
	noError(p.t, err)
	recipient, err := seal.ParseRecoveryRecipient(p.recovery)
	noError(p.t, err)
	p.document.SetRecovery(recipient)
	p.writeDocument()
}

// save returns the path of a new snapshot, and its bytes as they leave the state directory.
func (p *testPeer) save() (path string, encrypted []byte) {
	f, err := p.Save(snapshotapi.Manual)
	noError(p.t, err)
	path = filepath.Join(p.keys.Dir, f.Name)
	content, err := Encrypted(path, p.keys.StateDir)
	noError(p.t, err)
	defer content.Close()
	encrypted, err = io.ReadAll(content)
	noError(p.t, err)
	if int64(len(encrypted)) != content.Size || bytes.Contains(encrypted, []byte(confidential)) {
		p.t.Fatalf("got %d bytes, want %d without the plaintext", len(encrypted), content.Size)
	}
	return path, encrypted
}

func (p *testPeer) onNewHost() Keys { return Keys{StateDir: p.t.TempDir(), RecoveryKey: p.recovery} }

func readWith(keys Keys, path string) error {
	_, _, err := etcddb.Read(path, etcddb.Options{Unwrap: keys.Unwrap})
	return err
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func acceptAll(error) bool { return true }

func TestProperty_EncryptedSnapshotIsExactOrRefused(t *testing.T) {
	property.Check(t, 25, func(r *rapid.T) {
		p := newTestPeer(t, "")
		p.put("padding", make([]byte, rapid.IntRange(0, 3*ageChunkBytes).Draw(r, "padding")))
		local, encrypted := p.save()
		want, err := os.ReadFile(local)
		noError(t, err)
		changed, position := slices.Clone(encrypted), rapid.IntRange(0, len(encrypted)-1).Draw(r, "position")
		switch rapid.SampledFrom([]string{"flip", "cut", "append"}).Draw(r, "change") {
		case "flip":
			changed[position] ^= 1 << rapid.IntRange(0, 7).Draw(r, "bit")
		case "cut":
			changed = changed[:position]
		case "append":
			changed = append(changed, encrypted[position:]...)
		}
		for _, keys := range []Keys{p.keys, p.onNewHost()} {
			path := write(t, "copy", encrypted)
			noError(t, readWith(keys, path))
			content, err := keys.Decrypted(path)
			noError(t, err)
			got, err := io.ReadAll(content)
			noError(t, errors.Join(err, content.Close()))
			if !bytes.Equal(got, want) {
				r.Errorf("got %d other bytes, want the %d of the snapshot", len(got), len(want))
			}
			if readWith(keys, write(t, "changed", changed)) == nil {
				r.Error("got no error for a changed snapshot")
			}
		}
	})
}

func TestKeys_RefuseWhatAWriterOfTheDestinationCanMake(t *testing.T) {
	bucket := NewS3(s3At(t))
	p, stranger := newTestPeer(t, "", bucket), newTestPeer(t, "")
	own, genuine := p.save()
	stranger.document.Recovery, stranger.document.RecoveryAuthentication = p.document.Recovery, nil // The public key is no secret.
	stranger.writeDocument()
	path, forged := stranger.save()
	plain, err := os.ReadFile(path)
	noError(t, err)
	later := FileName(snapshotapi.Auto, time.Now().Add(time.Hour), 99, one)
	for what, c := range map[string]struct {
		name              string
		content           []byte
		onPeer, onNewHost string
	}{
		"a plain file":                    {later, plain, "not authenticated", "not authenticated"},
		"a plain file with the new name":  {encryptedName(later), plain, "not authenticated", "not authenticated"},
		"a plain file named as a local":   {filepath.Base(own), plain, "not authenticated", "not authenticated"},
		"a file for the public key":       {encryptedName(filepath.Base(path)), forged, "none of the keys", "not authenticated"},
		"an old snapshot with a new name": {encryptedName(later), genuine, "was renamed", "was renamed"},
	} {
		noError(t, bucket.Put(t.Context(), c.name, bytes.NewReader(c.content), int64(len(c.content)), still))
		fetched, done, err := Fetch(t.Context(), "s3:"+c.name, p.keys.Dir, p.keys.StateDir, []Destination{bucket})
		noError(t, err)
		if err := readWith(p.keys, fetched); err == nil || !strings.Contains(err.Error(), c.onPeer) {
			t.Errorf("%s on a peer: got %v, want %q", what, err, c.onPeer)
		}
		if err := readWith(p.onNewHost(), fetched); err == nil || !strings.Contains(err.Error(), c.onNewHost) {
			t.Errorf("%s on a new host: got %v, want %q", what, err, c.onNewHost)
		}
		done()
	}
}

func TestKeys_PlainSnapshotNeedsConsentOutsideTheStateDirectory(t *testing.T) {
	p := newTestPeer(t, "")
	local, _ := p.save()
	wantError(t, "in the state directory", readWith(p.keys, local), nil)
	plain, err := os.ReadFile(local)
	noError(t, err)
	copied := write(t, "old.db", plain)
	wantError(t, "elsewhere", readWith(p.keys, copied), ErrUnauthenticated)
	wantError(t, "empty", readWith(p.keys, write(t, "empty.db", nil)), store.ErrDamagedSnapshot)
	link := filepath.Join(p.keys.Dir, "link.db")
	noError(t, os.Symlink(copied, link))
	wantError(t, "behind a link", readWith(p.keys, link), ErrUnauthenticated)
	p.keys.Accept = acceptAll
	wantError(t, "with consent", readWith(p.keys, copied), nil)
}

func TestSave_EncryptsInADirectoryOutsideTheStateDirectory(t *testing.T) {
	outside := t.TempDir()
	direct, linked := newTestPeer(t, outside), newTestPeer(t, "")
	noError(t, os.Symlink(t.TempDir(), linked.keys.Dir))
	for _, p := range []*testPeer{direct, linked} {
		path, encrypted := p.save()
		stored, err := os.ReadFile(path)
		if err != nil || !hasEncryptedName(path) || !bytes.Equal(stored, encrypted) {
			t.Errorf("%s: got %v, want an encrypted file", path, err)
		}
		wantError(t, "on the peer", readWith(p.keys, path), nil)
		wantError(t, "on a new host", readWith(p.onNewHost(), path), nil)
		planted := filepath.Join(p.keys.Dir, writeLegacySnapshot(t, p.keys.Dir, sample(t, 1), snapshotapi.Auto, at(1), 0xa1))
		wantError(t, "a plain file there", readWith(p.keys, planted), ErrUnauthenticated)
		if _, err := Encrypted(planted, p.keys.StateDir); err == nil {
			t.Error("got no error, want a plain file there never to be encrypted")
		}
	}
}

func TestKeys_AfterARotationOfTheCAs(t *testing.T) {
	p := newTestPeer(t, "")
	_, encrypted := p.save()
	path, dir := write(t, "before", encrypted), pkiDir(p.keys.StateDir)
	next, err := pki.NextGeneration(p.document.Authorities, time.Now())
	noError(t, err)
	_, err = dir.Adopt(append([]pki.Generation{next}, p.document.Authorities...), time.Now())
	noError(t, err)
	wantError(t, "with both CAs", readWith(p.keys, path), nil)
	_, err = dir.Adopt([]pki.Generation{next}, time.Now())
	noError(t, err)
	wantError(t, "after the retirement", readWith(p.keys, path), seal.ErrRetiredCA)
	withKey, withConsent := p.keys, p.keys
	withKey.RecoveryKey, withConsent.Accept = p.recovery, acceptAll
	wantError(t, "with the recovery key", readWith(withKey, path), nil)
	wantError(t, "with consent", readWith(withConsent, path), nil)
}

func TestKeys_RecoveryKeysOverTime(t *testing.T) {
	p := newTestPeer(t, "")
	take := func() string {
		_, encrypted := p.save()
		path := write(t, "snapshot", encrypted)
		wantError(t, "on the peer", readWith(p.keys, path), nil)
		return path
	}
	before, oldKey := take(), p.onNewHost()
	p.replaceRecoveryKey()
	after, newKey := take(), p.onNewHost()
	wantError(t, "old snapshot, old key", readWith(oldKey, before), nil)
	wantError(t, "old snapshot, new key", readWith(newKey, before), seal.ErrNoSnapshotKey)
	wantError(t, "new snapshot, old key", readWith(oldKey, after), seal.ErrNoSnapshotKey)
	wantError(t, "new snapshot, new key", readWith(newKey, after), nil)

	p.document.RecoveryAuthentication = nil // as 0.2.0 writes the document
	p.writeDocument()
	legacy := take()
	wantError(t, "key of 0.2.0", readWith(newKey, legacy), seal.ErrPublicKeyOnly)
	newKey.Accept = acceptAll
	wantError(t, "key of 0.2.0, with consent", readWith(newKey, legacy), nil)

	p.document.Recovery = nil
	p.writeDocument()
	wantError(t, "no recovery key", readWith(newKey, take()), seal.ErrNoSnapshotKey)
}

func TestEncrypted_IsAnOrdinaryAgeFile(t *testing.T) {
	p := newTestPeer(t, "")
	_, encrypted := p.save()
	identity, err := age.ParseX25519Identity(p.recovery)
	noError(t, err)
	r, err := age.Decrypt(bytes.NewReader(encrypted), identity)
	noError(t, err)
	plain, err := io.ReadAll(r)
	noError(t, err)
	_, _, err = etcddb.Read(write(t, "plain", plain), etcddb.Options{})
	noError(t, err)

	document, err := seal.Seal(p.document)
	noError(t, err)
	wantError(t, "another file of the cluster", readWith(p.onNewHost(), write(t, "document", document)), seal.ErrSnapshotFormat)
}

func TestEncrypted_MemoryDoesNotGrowWithTheSnapshot(t *testing.T) {
	p := newTestPeer(t, "")
	const values, valueBytes = 512, 64 << 10
	for range values {
		p.put("padding", make([]byte, valueBytes))
	}
	f, err := p.Save(snapshotapi.Manual)
	noError(t, err)
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before, copied := liveBytes(), filepath.Join(t.TempDir(), "copy")
	copyChecked := func(content Content, err error) {
		noError(t, err)
		defer content.Close()
		file, err := os.Create(copied + ".new")
		noError(t, err)
		_, err = io.CopyN(file, content, content.Size/2)
		noError(t, err)
		if grown := liveBytes() - before; grown > values*valueBytes/8 {
			t.Errorf("got %d more bytes of memory halfway through %d", grown, content.Size)
		}
		_, err = io.Copy(file, content)
		noError(t, errors.Join(err, file.Close(), os.Rename(file.Name(), copied)))
	}
	copyChecked(Encrypted(filepath.Join(p.keys.Dir, f.Name), p.keys.StateDir))
	copyChecked(p.keys.Decrypted(copied))
	runtime.KeepAlive(p)
}

func TestRecheck_PlainFileDoesNotStandInForAnEncryptedOne(t *testing.T) {
	remote := &keeping{place: place{have: map[string]bool{}}, dir: t.TempDir()}
	p := newTestPeer(t, "", remote)
	check := func() *snapshotapi.Check {
		p.remotes[0].checked = time.Time{}
		p.verifyRemoteIfDue(t.Context(), p.remotes[0])
		return p.remotes[0].Check
	}
	f, err := p.Save(snapshotapi.Auto)
	noError(t, err)
	plain, err := os.ReadFile(filepath.Join(p.keys.Dir, f.Name))
	noError(t, err)
	noError(t, putFile(t.Context(), remote, write(t, FileName(snapshotapi.Auto, at(1), 99, one), plain), still))
	if c := check(); c.Error != "" {
		t.Errorf("got %q, want the snapshot of an earlier release to pass", c.Error)
	}
	noError(t, p.upload(t.Context(), p.remotes[0], f))
	if c := check(); c.Error != "" || c.Name != encryptedName(f.Name) {
		t.Errorf("got %+v, want a good check of the encrypted snapshot", c)
	}
	noError(t, putFile(t.Context(), remote, write(t, encryptedName(f.Name), plain), still))
	if c := check(); !strings.Contains(c.Error, "not authenticated") {
		t.Errorf("got %+v, want the replaced snapshot to fail", c)
	}
}

func TestKeys_ChangedChunkIsDamage(t *testing.T) {
	p := newTestPeer(t, "")
	p.put("padding", make([]byte, 3*ageChunkBytes))
	_, encrypted := p.save()
	encrypted[len(encrypted)/2]++
	wantError(t, "a changed byte", readWith(p.keys, write(t, "changed", encrypted)), store.ErrDamagedSnapshot)
}
