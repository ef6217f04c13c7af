package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	rescan  = 30 * time.Second // in case the kernel's word of a change was lost
	settle  = 2 * time.Second  // a file found by a scan must be this old
	oneTake = 10 * time.Minute // for one archive
)

// Importer imports image archives (tar, plain or compressed) from directories
// into the runtime: all at the start, and each that is dropped in. It does not
// import a file twice unless it changed or its images are gone, nor one that
// is still being written, and a bad one is reported and left alone until it
// changes.
type Importer struct {
	Dirs      []string // the last is made if it is missing
	StateFile string
	Images    internalapi.ImageManagerService
	Import    func(ctx context.Context, path string) (names []string, err error) // nil: ctr
	// Pin names an image by its digest too and returns its ID, when the runtime knows it; nil: nobody does.
	Pin      func(ctx context.Context, name string) (id string, err error)
	Imported func(path string, names []string)
	Failed   func(path string, err error)
	Log      *slog.Logger

	busy sync.Mutex // while an archive is looked at

	importing atomic.Bool // Run is at work
	unsettled atomic.Bool // the last scan passed over an archive that was too new

	mu    sync.Mutex
	state map[string]record
	first chan struct{}
	once  sync.Once
	waits map[string]waiting // by path
	said  map[string]bool    // paths of whose images it was said that they have no digest names
}

// record is what is remembered of a file.
type record struct {
	Size  int64     `json:"size"`
	MTime time.Time `json:"mtime"`
	Names []string  `json:"names,omitempty"`
	IDs   []string  `json:"ids,omitempty"` // of the images, in the runtime
	Error string    `json:"error,omitempty"`
	// Reader is the readerVersion that took the file. What an older one could not
	// read is tried again.
	Reader int `json:"reader,omitempty"`
}

// readerVersion 1 reads compressed archives, and names from the archive itself; 2 pins
// the images.
const (
	namesVersion  = 1
	readerVersion = 2
)

// Run imports until ctx ends.
func (im *Importer) Run(ctx context.Context) {
	im.importing.Store(true)
	im.load()
	if err := os.MkdirAll(im.Dirs[len(im.Dirs)-1], 0o755); err != nil {
		im.Log.Error("cannot create the image directory", "err", err)
	}
	w := watch(ctx, im.Dirs, im.Log)
	next := time.NewTimer(rescan)
	defer next.Stop()
	scan := func() {
		im.importing.Store(true)
		im.unsettled.Store(false)
		im.scan(ctx, true)
		if im.unsettled.Load() {
			next.Reset(settle)
		} else {
			next.Reset(rescan)
		}
	}
	scan()
	im.signalFirst()
	for {
		im.importing.Store(false)
		select {
		case <-ctx.Done():
			return
		case path, ok := <-w:
			if !ok {
				w = nil // the scans go on
				continue
			}
			im.importing.Store(true)
			im.consider(ctx, path, false)
		case <-next.C:
			scan()
		}
	}
}

// FirstScan is closed when the archives that were there at the start have
// been looked at.
func (im *Importer) FirstScan() <-chan struct{} { return im.firstScan() }

func (im *Importer) firstScan() chan struct{} {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.first == nil {
		im.first = make(chan struct{})
	}
	return im.first
}

func (im *Importer) signalFirst() {
	ch := im.firstScan()
	im.once.Do(func() { close(ch) })
}

// Between calls f while no archive is on its way in, so that Names has all their images; false: one is, and f is not called.
func (im *Importer) Between(f func()) bool {
	select {
	case <-im.FirstScan():
	default:
		return false
	}
	if !im.busy.TryLock() {
		return false
	}
	defer im.busy.Unlock()
	f()
	return true
}

// Names returns the images that archives still present brought; they are not
// garbage, since nothing but their archive could bring them back.
func (im *Importer) Names() map[string]bool {
	im.mu.Lock()
	defer im.mu.Unlock()
	out := map[string]bool{}
	for _, r := range im.state {
		for _, n := range r.Names {
			out[n] = true
		}
	}
	return out
}

// Holds says whether archives that are still present brought the image with that ID.
func (im *Importer) Holds(id string) bool {
	im.mu.Lock()
	defer im.mu.Unlock()
	for _, r := range im.state {
		if slices.Contains(r.IDs, id) {
			return true
		}
	}
	return false
}

func (im *Importer) scan(ctx context.Context, settled bool) {
	seen, unread := map[string]bool{}, map[string]bool{}
	for _, d := range im.Dirs {
		entries, err := os.ReadDir(d)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			im.Log.Warn("image directory not readable", "dir", d, "err", err)
			unread[filepath.Clean(d)] = true // Its images must stay protected from garbage collection.
		}
		for _, e := range entries {
			p := filepath.Join(d, e.Name())
			seen[p] = true
			im.consider(ctx, p, settled)
		}
	}
	im.mu.Lock()
	n := len(im.state)
	maps.DeleteFunc(im.state, func(p string, _ record) bool { return !seen[p] && !unread[filepath.Dir(p)] })
	changed := len(im.state) != n
	im.mu.Unlock()
	if changed {
		im.save()
	}
}

// consider imports path if it is new, changed, or its images are gone.
// settled: nothing says that its writer is done, so it must be old enough.
func (im *Importer) consider(ctx context.Context, path string, settled bool) {
	fi, err := os.Stat(path)
	if ctx.Err() != nil || err != nil || !fi.Mode().IsRegular() || !isArchiveName(filepath.Base(path)) {
		return
	}
	im.busy.Lock()
	defer im.busy.Unlock()
	im.mu.Lock()
	r, known := im.state[path]
	im.mu.Unlock()
	if known && r.Size == fi.Size() && r.MTime.Equal(fi.ModTime()) {
		// Without names nothing is known: containerd 2 did not print them.
		if r.Error != "" && r.Reader >= readerVersion {
			return
		}
		if r.Error == "" && len(r.Names) > 0 && im.present(ctx, r.Names) {
			if r.Reader < readerVersion && im.pin(ctx, path, &r) {
				im.keep(path, r)
			}
			return
		}
	} else if settled && time.Since(fi.ModTime()) < settle && time.Since(fi.ModTime()) >= 0 {
		im.unsettled.Store(true)
		return // the next scan, or its writer's close
	}
	if w := im.waits[path]; w.size == fi.Size() && w.mtime.Equal(fi.ModTime()) && time.Now().Before(w.until) {
		return
	}
	take := im.Import
	if take == nil {
		take = ctrImport
	}
	tctx, cancel := context.WithTimeout(ctx, oneTake)
	names, err := take(tctx, path)
	cancel()
	if ctx.Err() != nil {
		return
	}
	if err != nil && !errors.As(err, new(badArchive)) {
		im.wait(path, fi, err)
		return
	}
	delete(im.waits, path)
	n := record{Size: fi.Size(), MTime: fi.ModTime(), Names: names, Reader: namesVersion}
	if err != nil {
		n.Error, n.Reader = err.Error(), readerVersion
		im.Log.Error("image archive not imported: replace the file to try again", "path", path, "err", err)
		im.keep(path, n)
		im.failed(path, fmt.Errorf("replace it to try again: %w", err))
		return
	}
	im.Log.Info("image archive imported", "path", path, "images", names)
	im.pin(ctx, path, &n)
	im.keep(path, n)
	if im.Imported != nil {
		im.Imported(path, names)
	}
}

// badArchive is an error that stays until somebody replaces the file. Others pass: the
// disk is full, the host too busy, the runtime away.
type badArchive struct{ error }

func (e badArchive) Unwrap() error { return e.error }

// waiting is an archive whose import failed for a reason that may pass.
type waiting struct {
	size  int64
	mtime time.Time
	pause time.Duration
	until time.Time
	why   string
}

const (
	shortestWait = 30 * time.Second
	longestWait  = 30 * time.Minute // what cannot be imported at all is unpacked in vain each time
)

// wait puts the next try of an archive off, longer each time, and tells why once.
func (im *Importer) wait(path string, fi os.FileInfo, err error) {
	w := im.waits[path]
	pause := min(max(2*w.pause, shortestWait), longestWait)
	if runtimeDown(err) {
		pause = 0 // that is asked quickly
	}
	if w.why != err.Error() {
		im.Log.Warn("image archive not imported, will try again", "path", path, "err", err)
		if !runtimeDown(err) {
			im.failed(path, fmt.Errorf("noded will retry: %w", err))
		}
	}
	im.waits[path] = waiting{fi.Size(), fi.ModTime(), pause, time.Now().Add(pause), err.Error()}
}

func (im *Importer) failed(path string, err error) {
	if im.Failed != nil {
		im.Failed(path, err)
	}
}

func (im *Importer) keep(path string, r record) {
	im.mu.Lock()
	im.state[path] = r
	im.mu.Unlock()
	im.save()
}

// pin sees that pods find the images of an archive by their digests too. Where that
// fails the next scan tries again.
func (im *Importer) pin(ctx context.Context, path string, r *record) bool {
	r.IDs = nil
	for _, n := range r.Names {
		if im.Pin == nil {
			break
		}
		id, err := im.Pin(ctx, n)
		if err != nil {
			if !im.said[path] && ctx.Err() == nil {
				im.Log.Warn("cannot add the digest reference of an imported image, so pods cannot use it by digest; retrying", "path", path, "err", err)
				im.said[path] = true
			}
			return false
		}
		r.IDs = append(r.IDs, id)
	}
	delete(im.said, path)
	r.Reader = readerVersion
	return true
}

// present says whether the runtime holds all the images; unknown counts as yes.
func (im *Importer) present(ctx context.Context, names []string) bool {
	if im.Images == nil {
		return true
	}
	for _, n := range names {
		st, err := im.Images.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: n}, false)
		if err == nil && st.GetImage() == nil {
			return false
		}
	}
	return true
}

func (im *Importer) load() {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.state, im.said, im.waits = map[string]record{}, map[string]bool{}, map[string]waiting{}
	b, err := os.ReadFile(im.StateFile)
	if err == nil {
		err = json.Unmarshal(b, &im.state)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		im.Log.Warn("record of imported images not readable, importing again", "err", err)
		im.state = map[string]record{}
	}
}

func (im *Importer) save() {
	im.mu.Lock()
	b, err := json.MarshalIndent(im.state, "", " ")
	im.mu.Unlock()
	if err == nil {
		tmp := im.StateFile + ".tmp"
		if err = os.WriteFile(tmp, b, 0o600); err == nil {
			err = os.Rename(tmp, im.StateFile)
		}
	}
	if err != nil {
		im.Log.Warn("record of imported images not written", "err", err)
	}
}

// ctrImport imports with containerd's own tool, which ships with every version
// of it. Not every version takes compressed archives: it gets the tar itself.
func ctrImport(ctx context.Context, path string) ([]string, error) {
	names, err := readImageNames(ctx, path)
	if err != nil {
		if !errors.As(err, new(*fs.PathError)) { // the disk's
			err = badArchive{err}
		}
		return nil, fmt.Errorf("import %s: %w", path, err)
	}
	r, plain, err := openArchive(path)
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", path, err)
	}
	defer r.Close()
	if plain {
		err = ctr(ctx, nil, "images", "import", path)
	} else {
		err = ctr(ctx, r, "images", "import", "-")
	}
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", path, err)
	}
	var normalized []string
	for _, name := range names {
		if !slices.Contains(normalized, name.Normalized) {
			normalized = append(normalized, name.Normalized)
		}
		if name.Imported == name.Normalized {
			continue
		}
		if err := ctr(ctx, nil, "images", "tag", "--force", name.Imported, name.Normalized); err != nil {
			return nil, fmt.Errorf("import %s: tag the image with its normalized name: %w", path, err)
		}
	}
	return normalized, nil
}

func ctr(ctx context.Context, in io.Reader, args ...string) error {
	cmd := exec.CommandContext(ctx, "ctr", append([]string{"-n", "k8s.io"}, args...)...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = in, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("ctr %s: %w: %s", args[1], err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

func runtimeDown(err error) bool {
	s := err.Error()
	return strings.Contains(s, "failed to dial") || strings.Contains(s, "connection refused") || strings.Contains(s, "cannot access containerd socket") || strings.Contains(s, "Unavailable")
}
