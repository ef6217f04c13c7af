package upkeep

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// Place is where a daemon and its Agent meet.
type Place struct {
	Daemon string // controld or noded
	Root   string // of the file system; "" but in tests
}

func (p Place) wishFile() string { return filepath.Join(p.Root, "/run", p.Daemon, "upkeep.json") }

// Dir is the Agent's own.
func (p Place) Dir() string { return filepath.Join(p.Root, "/var/lib/tripod-upkeep", p.Daemon) }

func (p Place) file(name string) string { return filepath.Join(p.Dir(), name) }

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

func writeJSON(path string, v any, mode os.FileMode) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(b), mode)
}

// Courier is a daemon's side.
type Courier struct {
	Place
	// Next returns the Wish when its Tag is not this one.
	Next func(ctx context.Context, after string) (Wish, error)
	// Tell takes a Report to the cluster.
	Tell func(context.Context, Report) error
	Log  *slog.Logger
}

// Run carries wishes and reports until ctx ends. Where nothing is ordered it waits for Next alone.
func (c Courier) Run(ctx context.Context) {
	wishes := make(chan Wish)
	go c.hear(ctx, wishes)
	var wish Wish
	var told []byte
	var again <-chan time.Time
	var written time.Time
	for delivered := true; ; {
		select {
		case <-ctx.Done():
			return
		case wish = <-wishes:
			delivered = false
		case <-again:
		}
		var err error
		if !delivered {
			err, written = writeJSON(c.wishFile(), wish, 0o600), time.Now()
			delivered = err == nil
		}
		var r Report
		if b, _ := os.ReadFile(c.file("report.json")); json.Unmarshal(b, &r) == nil && !bytes.Equal(b, told) && err == nil {
			if err = c.Tell(ctx, r); err == nil {
				told = b
			}
		}
		switch again = nil; {
		case err != nil:
			if ctx.Err() == nil && time.Since(written) > time.Minute {
				c.Log.Warn("the upkeep of this host's packages is held up, and tried again", "err", err)
			}
			again = time.After(2 * time.Second)
		case wish.Order != nil && wish.Order.ID != r.Order, time.Since(written) < time.Minute:
			again = time.After(250 * time.Millisecond)
		}
	}
}

func (c Courier) hear(ctx context.Context, wishes chan<- Wish) {
	for tag, pause := "", time.Second; ctx.Err() == nil; {
		w, err := c.Next(ctx, tag)
		if err != nil { // no peer, or one of the first release: others tell of that
			c.Log.Debug("the cluster's wish for this host's packages is not known", "err", err)
			sleep(ctx, pause)
			pause = min(2*pause, 30*time.Second)
			continue
		}
		if pause = time.Second; w.Tag != tag {
			select {
			case wishes <- w:
				tag = w.Tag
			case <-ctx.Done():
			}
		}
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
