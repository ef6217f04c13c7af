package timesync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// requestFile starts controld-time.service through controld-time.path.
	requestFile    = "/run/controld/time.json"
	maxRequestSize = 1 << 20

	pollInterval         = 5 * time.Second
	minReconcileInterval = 10 * time.Second
	maxReconcileInterval = 5 * time.Minute
)

// Watch calls reconcile when the settings or the host have changed, and then at growing intervals, until ctx is
// cancelled. settings returns nil while they are unknown.
func (h Host) Watch(ctx context.Context, settings func() (*timeapi.Settings, error), reconcile func(*timeapi.Settings) error, log *slog.Logger) {
	var lastInputs []any
	var interval time.Duration
	var due time.Time
	for {
		s, err := settings()
		if err == nil && s != nil {
			inputs := []any{s, h.exists(optOutFile), h.exists(chronyProgram), h.exists("/run/chrony"), h.controldIsInCharge(),
				h.modified("/etc/chrony/chrony.conf"), h.modified("/etc/chrony/sources.d")}
			if !reflect.DeepEqual(inputs, lastInputs) {
				lastInputs, interval, due = inputs, minReconcileInterval, time.Now()
			}
			if !time.Now().Before(due) {
				err = reconcile(s)
				due, interval = time.Now().Add(interval), min(2*interval, maxReconcileInterval)
			}
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot configure time synchronization; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollInterval):
		}
	}
}

// modified returns a file's modification time in nanoseconds, or 0 if it is missing.
func (h Host) modified(path string) int64 {
	info, err := os.Stat(h.root + path)
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}

// WriteRequest asks controld-time.service to call Reconcile.
func (h Host) WriteRequest(s *timeapi.Settings) error {
	content, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return atomicfile.Write(h.root+requestFile, bytes.NewReader(content), 0o600)
}

// ServeRequest removes the pending request, if there is one, and calls Reconcile with it. The unprivileged controld owns
// the file's directory, so only a regular file is read.
func (h Host) ServeRequest(ctx context.Context, log *slog.Logger) error {
	file, err := os.OpenFile(h.root+requestFile, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	defer file.Close()
	if err := errors.Join(err, os.Remove(h.root+requestFile)); err != nil {
		return err
	}
	var s timeapi.Settings
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() || json.NewDecoder(io.LimitReader(file, maxRequestSize)).Decode(&s) != nil {
		return fmt.Errorf("%s is not a request from controld: check this host for tampering", requestFile)
	}
	return h.Reconcile(ctx, &s, log)
}
