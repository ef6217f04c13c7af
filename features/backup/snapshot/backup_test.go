package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// sample is a store at revision 1+n.
func sample(t *testing.T, n int) *store.Store {
	t.Helper()
	s := store.New(store.Options{})
	for i := range n {
		if res := s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: []byte("v")}}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	return s
}

func at(hour int) time.Time {
	return time.Date(2026, 11, 30, 0, 0, 0, 0, time.UTC).Add(time.Duration(hour) * time.Hour)
}

// touch makes files of these names.
func touch(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, n := range names {
		if err := os.WriteFile(filepath.Join(dir, n), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// one and other are clusters.
const (
	one   = "00000000000000a1"
	other = "00000000000000b2"
)

func names(fs []snapshotapi.File) (out []string) {
	for _, f := range fs {
		out = append(out, f.Name)
	}
	return out
}

func TestNames(t *testing.T) {
	for cluster, want := range map[string]string{"": "auto-20261130T050000Z-r42.db", one: "auto-20261130T050000Z-r42-c00000000000000a1.db"} {
		name := FileName(snapshotapi.Auto, at(5).In(time.FixedZone("x", 3600)), 42, cluster)
		if name != want {
			t.Error(name)
		}
		if f, ok := ParseName(name); !ok || f != (snapshotapi.File{Name: name, Kind: snapshotapi.Auto, Taken: at(5), Revision: 42, Cluster: cluster}) {
			t.Errorf("%+v", f)
		}
	}
	name := FileName(snapshotapi.Auto, at(5), 42, one)
	for _, bad := range []string{"", "x.db", name + ".tmp", tmpPrefix + name, "auto-20261330T050000Z-r42.db", "auto-20261130T050000Z-r.db", "auto-20261130T050000Z-r4-cab.db", "../" + name} {
		if _, ok := ParseName(bad); ok {
			t.Errorf("%q is a snapshot", bad)
		}
	}
}

// Only what the schedule of the same cluster took is ever deleted, the oldest first.
func TestPrune(t *testing.T) {
	d := directory{path: t.TempDir(), stateDir: stateDirOf(t), owners: &Owners{}}
	kept := []string{FileName(snapshotapi.Manual, at(0), 1, one), FileName(snapshotapi.Auto, at(0), 1, other), FileName(snapshotapi.Auto, at(1), 2, ""), "notes.txt"}
	touch(t, d.path, kept...)
	for h := range 6 {
		touch(t, d.path, FileName(snapshotapi.Auto, at(h), int64(h), one))
	}
	if err := d.prune(one, 2, snapshotapi.File{}); err != nil {
		t.Fatal(err)
	}
	if got, want := inDirectory(t, d.path), append(kept, FileName(snapshotapi.Auto, at(5), 5, one), FileName(snapshotapi.Auto, at(4), 4, one)); !sameNames(got, want) {
		t.Errorf("left: %v; want %v", got, want)
	}
	if err := d.prune("", 1, snapshotapi.File{}); err != nil || len(inDirectory(t, d.path)) != len(kept)+2 {
		t.Errorf("a peer that knows no cluster deleted something: %v, %v", inDirectory(t, d.path), err)
	}
}

func inDirectory(t *testing.T, dir string) (out []string) {
	t.Helper()
	ents, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range ents {
		out = append(out, e.Name())
	}
	return out
}

func sameNames(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func TestOlderOnesMakeRoom(t *testing.T) {
	d := directory{path: t.TempDir(), stateDir: stateDirOf(t), owners: &Owners{}}
	touch(t, d.path, FileName(snapshotapi.Auto, at(0), 1, other))
	for h := range 4 {
		touch(t, d.path, FileName(snapshotapi.Auto, at(h), int64(h), one))
	}
	free := int64(reservedDiskBytes)
	if err := d.ensureSpace(one, 100, func(string) (int64, error) { free += 60; return free, nil }); err != nil {
		t.Fatal(err)
	}
	if all, _ := d.list(); len(filterByCluster(one, all)) != 3 || filterByCluster(one, all)[2].Revision != 1 {
		t.Errorf("left: %v", names(all))
	}
	err := d.ensureSpace(one, 100, func(string) (int64, error) { return 0, nil })
	if all, _ := d.list(); err == nil || !strings.Contains(err.Error(), "free some space") || !strings.Contains(err.Error(), "1 snapshots that are manual or from other clusters") || len(all) != 2 || filterByCluster(one, all)[0].Revision != 3 {
		t.Errorf("%v, left: %v", err, names(all))
	}
}

func TestSaveIsWhole(t *testing.T) {
	d := directory{path: filepath.Join(t.TempDir(), "snapshots"), stateDir: stateDirOf(t), peerID: "p1", owners: &Owners{}}
	s := sample(t, 3)
	f, err := d.save(snapshotapi.Manual, s, etcddb.Origin{Taken: at(1), Program: "x", Cluster: 0xa1})
	if err != nil || f.Revision != 4 || f.Kind != snapshotapi.Manual || f.Bytes == 0 || f.Cluster != one {
		t.Fatalf("%+v, %v", f, err)
	}
	if _, info, err := etcddb.Read(filepath.Join(d.path, f.Name), etcddb.Options{}); err != nil || info.Revision != 4 || info.Origin.Program != "x" {
		t.Errorf("%+v, %v", info, err)
	}
	// One of an earlier run of this peer, one that another peer writes just now, one of
	// long ago that nobody will finish.
	mine, theirs, dead := tmpPrefix+"p1-x", tmpPrefix+"p2-x", tmpPrefix+"auto-20261130T050000Z-r42.db"
	touch(t, d.path, mine, theirs, dead)
	long := time.Now().Add(-2 * partialFileMaxAge)
	if err := os.Chtimes(filepath.Join(d.path, dead), long, long); err != nil {
		t.Fatal(err)
	}
	g, err := d.save(snapshotapi.Manual, s, etcddb.Origin{Taken: at(2)})
	if err := errors.Join(err, d.prune(one, 1, g)); err != nil {
		t.Error(err)
	}
	if got, want := inDirectory(t, d.path), []string{f.Name, g.Name, theirs}; !sameNames(got, want) {
		t.Errorf("in the directory: %v, want %v", got, want)
	}
	if fi, err := os.Stat(d.path); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", fi.Mode(), err)
	}
}

// place is a destination in memory that can fail.
type place struct {
	mu   sync.Mutex
	have map[string]bool
	err  error
}

func (p *place) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.have)
}

func (p *place) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
}

func (p *place) failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *place) Name() string { return "s3" }
func (p *place) Put(_ context.Context, name string, _ io.Reader, _ int64, _ func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.have[name] = true
	}
	return p.err
}
func (p *place) List(context.Context) (out []snapshotapi.File, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := range p.have {
		if f, ok := ParseName(n); ok {
			out = append(out, f)
		}
	}
	return out, p.err
}
func (p *place) Get(_ context.Context, name string, w io.Writer) error {
	_, err := io.WriteString(w, name)
	return errors.Join(err, p.failure())
}
func (p *place) Look(_ context.Context, name string, f func(io.ReaderAt, int64) error) error {
	return errors.Join(p.failure(), f(strings.NewReader(name), int64(len(name))))
}
func (p *place) Sweep(context.Context, string, time.Time) error { return p.failure() }
func (p *place) Delete(_ context.Context, name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.have, name)
	return p.err
}

// The schedule takes one an interval, keeps the newest at every place, copies them where
// it leads, tries again soon after a failure, and says when the newest is too old.
func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "snapshots")
		reg := prometheus.NewRegistry()
		far := &place{have: map[string]bool{}}
		var ready, leads atomic.Bool
		s, err := New(Config{
			Log: slog.New(slog.DiscardHandler), Dir: dir, StateDir: stateDirOf(t), Settings: fixed(time.Hour, 3, far), Store: sample(t, 1), Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 0xa1} },
			Ready: ready.Load, Uploads: leads.Load, Registerer: reg,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		count := func() int { all, _ := List(dir); return len(all) }
		pass := func(d time.Duration) { time.Sleep(d); synctest.Wait() }
		pass(time.Minute)
		if count() != 0 {
			t.Error("taken before the state has caught up")
		}
		ready.Store(true)
		pass(time.Minute)
		if count() != 1 || far.count() != 0 {
			t.Errorf("%d here, %d there", count(), far.count())
		}
		leads.Store(true)
		pass(5*time.Hour + time.Minute)
		if count() != 3 || far.count() != 3 {
			t.Errorf("%d here, %d there", count(), far.count())
		}
		for _, p := range s.Status() {
			if p.Problem() != nil || p.Newest.IsZero() || p.Late {
				t.Errorf("%+v", p)
			}
		}
		// The directory cannot be written: a file is in its place.
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		touch(t, filepath.Dir(dir), "snapshots")
		far.fail(errors.New("far away"))
		pass(3 * time.Hour)
		st := s.Status()
		if st[0].Problem() == nil || !st[0].Late {
			t.Errorf("%+v", st)
		}
		if n := testutil.ToFloat64(s.metrics.failures.WithLabelValues(Local)); n < 10 {
			t.Errorf("%v failures are counted", n)
		}
		os.Remove(dir)
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Minute)
		if st := s.Status(); st[0].Problem() != nil || st[1].Problem() == nil || st[1].Error == "" {
			t.Errorf("%+v", st)
		}
		if v := testutil.ToFloat64(s.metrics.last.WithLabelValues(Local)); time.Since(time.Unix(int64(v), 0)) > 10*time.Minute {
			t.Errorf("last success %v", v)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestNoneOnAScheduleThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Log: slog.New(slog.DiscardHandler), Dir: filepath.Join(t.TempDir(), "x"), StateDir: stateDirOf(t), Settings: fixed(0, 1), Store: sample(t, 0), Origin: func() etcddb.Origin { return etcddb.Origin{} },
			Ready: func() bool { return true }, Uploads: func() bool { return true }})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Hour)
		defer cancel()
		if err := s.Run(ctx); err != nil {
			t.Error(err)
		}
		if st := s.Status(); st[0].Late || st[0].Count != 0 {
			t.Errorf("%+v", st)
		}
		if f, err := s.Save(snapshotapi.Manual); err != nil || f.Kind != snapshotapi.Manual {
			t.Errorf("%+v, %v", f, err)
		}
	})
}

func TestFetch(t *testing.T) {
	dir, tmp := t.TempDir(), t.TempDir()
	name := FileName(snapshotapi.Auto, at(1), 7, one)
	touch(t, dir, name, "copy.db")
	far := &place{have: map[string]bool{}}
	all := []Destination{far}
	for ref, want := range map[string]string{name: filepath.Join(dir, name), filepath.Join(dir, "copy.db"): filepath.Join(dir, "copy.db")} {
		got, done, err := Fetch(context.Background(), ref, dir, tmp, all)
		if err != nil || got != want {
			t.Errorf("%s: %s, %v", ref, got, err)
			continue
		}
		done()
		if _, err := os.Stat(want); err != nil {
			t.Errorf("%s: the file itself was deleted", ref)
		}
	}
	got, done, err := Fetch(context.Background(), "s3:"+name, dir, tmp, all)
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(got); string(b) != name {
		t.Errorf("fetched %q", b)
	}
	done()
	// What a command that was killed left goes with a later one.
	for name, age := range map[string]time.Duration{"killed": 2 * partialFileMaxAge, "runs": time.Minute} {
		path := filepath.Join(tmp, tmpPrefix+name)
		if err := errors.Join(os.Mkdir(path, 0o700), os.Chtimes(path, time.Time{}, time.Now().Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	if _, done, err = Fetch(context.Background(), "s3:"+name, dir, tmp, all); err != nil {
		t.Fatal(err)
	}
	done()
	if left := inDirectory(t, tmp); !sameNames(left, []string{tmpPrefix + "runs"}) {
		t.Errorf("left behind: %v", left)
	}
	if err := os.Remove(filepath.Join(tmp, tmpPrefix+"runs")); err != nil {
		t.Fatal(err)
	}
	far.fail(errors.New("far away"))
	for ref, want := range map[string]string{"s3:" + name: "far away", "none:" + name: "not a configured destination", "nothing.db": "controld snapshot list"} {
		if _, _, err := Fetch(context.Background(), ref, dir, tmp, all); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", ref, err)
		}
	}
	if left, _ := os.ReadDir(tmp); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

// keeping is a place that keeps what it is given in a directory, and may damage it.
type keeping struct {
	place
	dir    string
	damage atomic.Bool
}

func (k *keeping) Put(_ context.Context, name string, content io.Reader, _ int64, _ func()) error {
	b, err := io.ReadAll(content)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.have[name] = true
	return errors.Join(err, os.WriteFile(filepath.Join(k.dir, name), b, 0o600))
}

func (k *keeping) Get(_ context.Context, name string, w io.Writer) error {
	b, err := os.ReadFile(filepath.Join(k.dir, name))
	if k.damage.Load() {
		b[len(b)/2] ^= 1
	}
	_, werr := w.Write(b)
	return errors.Join(err, werr)
}
