// Package pgwriters writes rows to a PostgreSQL pod through the node port 30432, and checks that none is lost. The database
// needs the table client_rows, and each instance must have its pod's UID as its cluster_name.
package pgwriters

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// RequestInterval is the pause between two requests of a writer.
const RequestInterval = 100 * time.Millisecond

// Commit is a row that the database has acknowledged.
type Commit struct {
	id       int64
	Instance types.UID
	via      testbed.Host
	At       time.Time
}

// Writers insert rows into the database, one writer through each host's NodePort.
type Writers struct {
	bed    *testbed.Testbed
	lastID atomic.Int64

	mu        sync.Mutex
	commits   []Commit
	failures  int
	lastError error
}

// Start starts writers that reconnect when a request fails or takes longer than requestTimeout.
func Start(t *testing.T, bed *testbed.Testbed, requestTimeout time.Duration) *Writers {
	w := &Writers{bed: bed}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	ctx := t.Context()
	for _, h := range bed.Hosts() {
		running.Go(func() {
			for ; ctx.Err() == nil; delay.Sleep(ctx, RequestInterval) {
				err := w.writeUntilError(ctx, h, requestTimeout)
				w.mu.Lock()
				w.failures++
				w.lastError = fmt.Errorf("write through %s: %w", h.Name(), err)
				w.mu.Unlock()
			}
		})
	}
	return w
}

func (w *Writers) writeUntilError(ctx context.Context, via testbed.Host, requestTimeout time.Duration) error {
	conn, err := w.connect(ctx, via, requestTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	for ; ctx.Err() == nil; delay.Sleep(ctx, RequestInterval) {
		id := w.lastID.Add(1)
		// Each instance has its pod's UID as its cluster_name.
		rows, err := conn.query(fmt.Sprintf("INSERT INTO client_rows VALUES (%d) RETURNING current_setting('cluster_name')", id))
		if err != nil {
			return err
		}
		w.mu.Lock()
		w.commits = append(w.commits, Commit{id, types.UID(rows[0]), via, time.Now()})
		w.mu.Unlock()
	}
	return ctx.Err()
}

func (w *Writers) acknowledged() []Commit {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.commits)
}

// Failed returns the number of failed connections and requests, and the last error.
func (w *Writers) Failed() (count int, last error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures, w.lastError
}

// WaitForCommit returns the earliest commit that matches.
func (w *Writers) WaitForCommit(t *testing.T, what string, matches func(Commit) bool) (first Commit) {
	t.Helper()
	testbed.Await(t, what, func() error {
		commits := w.acknowledged()
		if i := slices.IndexFunc(commits, matches); i >= 0 {
			first = commits[i]
			return nil
		}
		_, err := w.Failed()
		return fmt.Errorf("got none; the last error was: %v", err)
	})
	return first
}

// WaitForProgress waits until every writer has committed another row.
func (w *Writers) WaitForProgress(t *testing.T) {
	t.Helper()
	last := w.lastID.Load()
	for _, h := range w.bed.Hosts() {
		w.WaitForCommit(t, "a commit through "+h.Name(), func(c Commit) bool { return c.via == h && c.id > last })
	}
}

// CheckNoRowLost checks that the database has every row that any instance has acknowledged.
func (w *Writers) CheckNoRowLost(t *testing.T, via testbed.Host) {
	t.Helper()
	commits := w.acknowledged()
	var conn *postgresConn
	testbed.Await(t, "a connection to the database", func() (err error) {
		conn, err = w.connect(t.Context(), via, testbed.Timeout)
		return err
	})
	defer conn.Close()
	rows, err := conn.query("SELECT id FROM client_rows")
	testbed.Must(t, err)
	stored, total := sets.New(rows...), len(commits)
	if lost := slices.DeleteFunc(commits, func(c Commit) bool { return stored.Has(strconv.FormatInt(c.id, 10)) }); len(lost) > 0 {
		t.Fatalf("%d of %d acknowledged rows are lost; the first is %+v", len(lost), total, lost[0])
	}
	t.Logf("the database has all %d acknowledged rows", total)
}
