package applications

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"
	batchv1 "k8s.io/client-go/kubernetes/typed/batch/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// scanInterval is how often the directory is scanned. A change is stored when two scans agree, so that the steps of an
// editor or of a recursive copy count as one change.
const scanInterval = 3 * time.Second

// settleTimeout is how long a request waits for the directory to stop changing.
const settleTimeout = 5 * scanInterval

var errDirectoryChanged = errors.New("the applications directory changed while it was read: try again")

// ManifestWatcher stores the changes in one peer's applications directory in the cluster's records. It is safe for
// concurrent use.
type ManifestWatcher struct {
	Dir string
	// ID is this peer's ID. Peers returns the names of all peers by their IDs.
	ID    string
	Peers func() map[string]string
	API   corev1.SecretsGetter
	// Jobs lets Status report failed Jobs. It may be nil.
	Jobs batchv1.JobsGetter
	// Workloads lets Status report the state Degraded. It may be nil.
	Workloads kubernetes.Interface
	Log       *slog.Logger
	// Store has the records. If it is nil, they are Secrets that API reads.
	Store RecordStore
	// History is called in each sync. If it is nil, the cluster counts as never restored.
	History func(context.Context) (ClusterHistory, error)

	mu                  sync.Mutex
	writes              *writeTracker     // nil unless Run is running
	errorsByApplication map[string]string // reasons by application, or by Dir for the directory itself
	seen                string            // the fingerprint of the last call of observe
	seenSince           time.Time

	// lastErrors is a copy of errorsByApplication. It can be read during a sync, which holds mu while it waits for the cluster.
	lastErrors atomic.Pointer[map[string]string]
}

// Run scans the directory until ctx ends. It does not call the API while the directory is unchanged.
func (t *ManifestWatcher) Run(ctx context.Context) {
	if err := os.MkdirAll(t.Dir, 0o755); err != nil {
		t.Log.Warn("cannot create the applications directory", "err", err)
	}
	if writes, err := newWriteTracker(); err != nil {
		t.Log.Warn("cannot detect manifests that are still being written", "err", err)
	} else {
		t.setWriteTracker(writes)
		defer writes.close()
		defer t.setWriteTracker(nil)
	}
	stored := ""
	delay.Repeat(ctx, scanInterval, func() {
		state, isSettled := t.observe()
		if isSettled && len(requestedRemovals(t.Dir)) > 0 {
			stored = ""
		}
		if isSettled && state != stored {
			stored = ""
			if err := t.sync(ctx, syncRequest{expectedFingerprint: state}); err == nil {
				stored = state
			} else if ctx.Err() == nil && !errors.Is(err, errDirectoryChanged) {
				t.Log.Warn("cannot store this peer's applications in the cluster; retrying", "err", err)
			}
		}
	})
}

// observe returns the directory's fingerprint, and whether all scans for at least scanInterval have agreed on it.
func (t *ManifestWatcher) observe() (state string, isSettled bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if state = fingerprint(t.scan()); state != t.seen {
		t.seen, t.seenSince = state, time.Now()
	}
	return state, time.Since(t.seenSince) >= scanInterval
}

// syncWhenSettled waits until the directory has stopped changing, because another tool may be halfway through an edit.
func (t *ManifestWatcher) syncWhenSettled(ctx context.Context, request syncRequest) error {
	for end := time.Now().Add(settleTimeout); time.Now().Before(end); {
		if state, isSettled := t.observe(); isSettled {
			request.expectedFingerprint = state
			if err := t.sync(ctx, request); !errors.Is(err, errDirectoryChanged) {
				return err
			}
		}
		if !delay.Sleep(ctx, scanInterval/3) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("the files in %s keep changing: try again when nothing writes to them", t.Dir)
}

func (t *ManifestWatcher) setWriteTracker(w *writeTracker) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writes = w
}

// scan lists the directory, and marks the entries that have a file that is still being written. The caller holds t.mu.
func (t *ManifestWatcher) scan() (map[string]entry, error) {
	entries, err := scanDirectory(t.Dir)
	if t.writes == nil {
		return entries, err
	}
	t.writes.watch(t.Dir)
	t.writes.readInotifyEvents()
	for name, e := range entries {
		for _, dir := range e.dirs {
			t.writes.watch(dir)
		}
		if i := slices.IndexFunc(e.files, t.writes.beingWritten); i >= 0 && e.err == nil {
			e.err = fmt.Errorf("%s is still open for writing: it is read when the writer closes it", e.files[i])
			entries[name] = e
		}
	}
	return entries, err
}

// Broken returns the reasons why entries of the directory could not be stored, by their names. A problem with the
// directory itself has the key Dir.
func (t *ManifestWatcher) Broken() map[string]string {
	if reasons := t.lastErrors.Load(); reasons != nil {
		return maps.Clone(*reasons)
	}
	return nil
}

// SyncAll stores the whole directory as soon as it has settled.
func (t *ManifestWatcher) SyncAll(ctx context.Context) error {
	return t.syncWhenSettled(ctx, syncRequest{})
}

// Install stores one application of the directory now. Other entries, which may be in the middle of a change, are left to Run.
func (t *ManifestWatcher) Install(ctx context.Context, name string) error {
	return t.sync(ctx, syncRequest{onlyApplication: name})
}

// Uninstall is Remove for an application whose files the caller has just deleted. It leaves the other entries to Run.
func (t *ManifestWatcher) Uninstall(ctx context.Context, name string, skipHooks bool) error {
	return t.sync(ctx, syncRequest{onlyApplication: name, removeApplication: name, skipHooks: skipHooks})
}

// Remove deletes an application, unless this or another peer has it in its directory. It retries a failed delete
// hook, or with skipHooks runs no more hooks. It first does what SyncAll does, so that a file that was just renamed
// keeps its objects.
func (t *ManifestWatcher) Remove(ctx context.Context, name string, skipHooks bool) error {
	return t.syncWhenSettled(ctx, syncRequest{removeApplication: name, skipHooks: skipHooks})
}

// syncRequest says what a sync covers. It has either a fingerprint or a single application.
type syncRequest struct {
	expectedFingerprint string // if set, the fingerprint that the directory must still have
	onlyApplication     string // if set, the one application to store
	removeApplication   string // an application that the operator removes by name
	skipHooks           bool
}

func (r syncRequest) covers(name string) bool {
	return r.onlyApplication == "" || r.onlyApplication == name
}

func (t *ManifestWatcher) sync(ctx context.Context, request syncRequest) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer func() { t.lastErrors.Store(new(maps.Clone(t.errorsByApplication))) }()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	raced := func(err error) bool {
		return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || request.expectedFingerprint == "" && errors.Is(err, errDirectoryChanged)
	}
	return retry.OnError(retry.DefaultBackoff, raced, func() error {
		s := directorySync{ManifestWatcher: t, syncRequest: request}
		return s.run(ctx)
	})
}
