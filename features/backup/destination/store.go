package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// stallTimeout is how long a server may take to accept or deliver more data. It also lets a call survive a network outage
// of up to 100 seconds. TCP doubles the pause between retransmissions, so the call continues only some time after the outage.
const stallTimeout = 2 * time.Minute

// backend is one type of destination. Its methods are those of sitebackup.ObjectStore, with validated arguments.
type backend interface {
	put(ctx context.Context, name string, r *upload, size int64) error
	get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	stat(ctx context.Context, name string) (size int64, err error)
	list(ctx context.Context, dir string, visit func(sitebackup.Object) error) error
	delete(ctx context.Context, name string) error
	removePartial(ctx context.Context) error
	io.Closer
}

// store adds validation, the stall timeout and the context of errors to a backend.
type store struct {
	backend
	description string
	// emptyAdvice says what to check if the destination has no marker.
	emptyAdvice  string
	waits        *waitingCalls
	stallTimeout time.Duration
	// action, if it is set, describes the calls in errors.
	action string
	// onProgress is called whenever data has moved.
	onProgress func()
}

func newStore(description string, b backend) store {
	return store{
		backend: b, description: description, emptyAdvice: "mount the disk", waits: &waitingCalls{since: map[*call]time.Time{}},
		stallTimeout: stallTimeout, onProgress: func() {},
	}
}

func (s store) withEmptyAdvice(advice string) store {
	s.emptyAdvice = advice
	return s
}

// waitingCalls has the calls whose timers run.
type waitingCalls struct {
	mu    sync.Mutex
	since map[*call]time.Time
}

func (s store) LongestWait() (longest time.Duration) {
	s.waits.mu.Lock()
	defer s.waits.mu.Unlock()
	for _, since := range s.waits.since {
		longest = max(longest, time.Since(since))
	}
	return longest
}

func (s store) String() string { return s.description }

// call is one operation on a backend. Its timer is paused while the caller, and not the destination, causes the delay.
type call struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	store  store
	// what describes the call.
	what string
}

// begin starts a call. The call is already cancelled if the name is invalid.
func (s store) begin(ctx context.Context, verb, name string) *call {
	c := &call{what: cmp.Or(s.action, verb+" "+name) + " at " + s.description, store: s}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.timer = time.AfterFunc(s.stallTimeout, func() { c.cancel(fmt.Errorf("the destination has not responded for %v", s.stallTimeout)) })
	c.resume()
	if !fs.ValidPath(name) || strings.ContainsAny(name, "\\\x00") || name == "." && verb != "list" {
		c.cancel(fs.ErrInvalid)
	}
	return c
}

func (c *call) pause() {
	c.timer.Stop()
	c.store.waits.mu.Lock()
	defer c.store.waits.mu.Unlock()
	delete(c.store.waits.since, c)
}

// progressed restarts the timer.
func (c *call) progressed() {
	c.timer.Reset(c.store.stallTimeout)
	c.store.onProgress()
}

func (c *call) resume() {
	c.progressed()
	c.store.waits.mu.Lock()
	defer c.store.waits.mu.Unlock()
	c.store.waits.since[c] = time.Now()
}

func (c *call) end() {
	c.pause()
	c.cancel(nil)
}

// do runs f unless the call is cancelled, and describes its error.
func (c *call) do(f func() error) error {
	err := c.ctx.Err()
	if err == nil {
		if err = f(); err == nil {
			return nil
		}
	}
	if c.ctx.Err() != nil {
		err = context.Cause(c.ctx)
	}
	if errors.As(err, new(describedError)) {
		return fmt.Errorf("%s: %w", c.store.description, err)
	}
	return fmt.Errorf("%s: %w", c.what, err)
}

func (s store) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	c := s.begin(ctx, "write", name)
	defer c.end()
	return c.do(func() error {
		source := &upload{call: c, source: r, remaining: size}
		if size <= 0 { // A backend need not read an empty object.
			if err := source.checkEnd(); err != io.EOF {
				return err
			}
		}
		err := s.put(c.ctx, name, source, size)
		if sourceErr := source.detach(); sourceErr != nil {
			return sourceErr
		}
		return err
	})
}

func (s store) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	d := download{call: s.begin(ctx, "read", name)}
	err := d.do(func() (err error) {
		if offset < 0 || length < 0 {
			return fs.ErrInvalid
		}
		d.body, err = s.get(d.ctx, name, offset, length)
		if name == sitebackup.MarkerObject && errors.Is(err, fs.ErrNotExist) && !errors.As(err, new(sitebackup.NoMarkerError)) {
			return sitebackup.NoMarkerError{Advice: s.emptyAdvice}
		}
		return err
	})
	if err != nil {
		d.end()
		return nil, err
	}
	d.pause()
	return d, nil
}

func (s store) Stat(ctx context.Context, name string) (sitebackup.Object, error) {
	c, object := s.begin(ctx, "find", name), sitebackup.Object{Name: name}
	defer c.end()
	err := c.do(func() (err error) {
		object.Bytes, err = s.stat(c.ctx, name)
		return err
	})
	return object, err
}

func (s store) List(ctx context.Context, dir string, visit func(sitebackup.Object) error) error {
	if dir = strings.TrimSuffix(dir, "/"); dir == "" {
		dir = "."
	}
	c := s.begin(ctx, "list", dir)
	defer c.end()
	return c.do(func() error {
		return s.list(c.ctx, dir, func(object sitebackup.Object) error {
			c.pause()
			defer c.resume()
			return errors.Join(visit(object), c.ctx.Err())
		})
	})
}

func (s store) Delete(ctx context.Context, name string) error {
	c := s.begin(ctx, "delete", name)
	defer c.end()
	return c.do(func() error { return ignoreMissing(s.delete(c.ctx, name)) })
}

func (s store) RemovePartial(ctx context.Context) error {
	c := s.begin(ctx, "clear", partialDir)
	defer c.end()
	return c.do(func() error { return s.removePartial(c.ctx) })
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// connectError does not wrap err, so that a missing credentials file does not look like a missing object.
func connectError(err error) error { return fmt.Errorf("connect: %v", err) }
