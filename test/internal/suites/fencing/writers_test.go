//go:build cluster

package fencing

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

	"github.com/tripod-cluster/tripod/test/internal/testbed"
)

const requestInterval = 100 * time.Millisecond

// commit is a row that the database has acknowledged.
type commit struct {
	id       int64
	instance types.UID
	via      testbed.Host
	at       time.Time
}

// writers insert rows into the database, one writer through each host's NodePort.
type writers struct {
	lastID atomic.Int64

	mu        sync.Mutex
	commits   []commit
	failures  int
	lastError error
}

// startWriters starts writers that reconnect when a request fails or takes longer than requestTimeout.
func startWriters(t *testing.T, requestTimeout time.Duration) *writers {
	w := &writers{}
	for _, h := range bed.Hosts() {
		inBackground(t, func(ctx context.Context) {
			for ; ctx.Err() == nil; time.Sleep(requestInterval) {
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

func (w *writers) writeUntilError(ctx context.Context, via testbed.Host, requestTimeout time.Duration) error {
	conn, err := connectPostgres(ctx, via, requestTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	for ; ctx.Err() == nil; time.Sleep(requestInterval) {
		id := w.lastID.Add(1)
		// Each instance has its pod's UID as its cluster_name.
		rows, err := conn.query(fmt.Sprintf("INSERT INTO client_rows VALUES (%d) RETURNING current_setting('cluster_name')", id))
		if err != nil {
			return err
		}
		w.mu.Lock()
		w.commits = append(w.commits, commit{id, types.UID(rows[0]), via, time.Now()})
		w.mu.Unlock()
	}
	return ctx.Err()
}

func (w *writers) acknowledged() []commit {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.commits)
}

func (w *writers) failed() (count int, last error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures, w.lastError
}

// waitForCommit returns the earliest commit that matches.
func (w *writers) waitForCommit(t *testing.T, what string, matches func(commit) bool) (first commit) {
	t.Helper()
	testbed.Await(t, what, func() error {
		commits := w.acknowledged()
		if i := slices.IndexFunc(commits, matches); i >= 0 {
			first = commits[i]
			return nil
		}
		_, err := w.failed()
		return fmt.Errorf("got none; the last error was: %v", err)
	})
	return first
}

// waitForProgress waits until every writer has committed another row.
func (w *writers) waitForProgress(t *testing.T) {
	t.Helper()
	last := w.lastID.Load()
	for _, h := range bed.Hosts() {
		w.waitForCommit(t, "a commit through "+h.Name(), func(c commit) bool { return c.via == h && c.id > last })
	}
}

// checkNoRowLost checks that the database has every row that any instance has acknowledged.
func (w *writers) checkNoRowLost(t *testing.T, via testbed.Host) {
	t.Helper()
	commits := w.acknowledged()
	var conn *postgresConn
	testbed.Await(t, "a connection to the database", func() (err error) {
		conn, err = connectPostgres(t.Context(), via, testbed.Timeout)
		return err
	})
	defer conn.Close()
	rows, err := conn.query("SELECT id FROM client_rows")
	testbed.Must(t, err)
	stored, total := sets.New(rows...), len(commits)
	if lost := slices.DeleteFunc(commits, func(c commit) bool { return stored.Has(strconv.FormatInt(c.id, 10)) }); len(lost) > 0 {
		t.Fatalf("%d of %d acknowledged rows are lost; the first is %+v", len(lost), total, lost[0])
	}
	t.Logf("the database has all %d acknowledged rows", total)
}
