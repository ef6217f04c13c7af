package node

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/syslog"
)

const (
	pollInterval  = time.Second
	retryInterval = 5 * time.Second
	saveInterval  = 10 * time.Second
	// readBytes is one container's turn, so that a busy container does not delay the others.
	readBytes = 64 << 10
	// A batch is sent when it reaches batchBytes, counting headerBytes for each message.
	batchBytes, headerBytes = 128 << 10, 100
)

// output is where messages go. It is a sender, except in tests.
type output interface {
	send(context.Context, []syslog.Message) error
	close()
}

// forwarder sends the logs to one server. Only the goroutine of run uses it.
type forwarder struct {
	node, path string
	log        *slog.Logger
	logs       Logs
	out        output
	problems   *problems

	index     index
	positions positions
	// skipExisting is set until the first scan if there were no positions.
	skipExisting bool
	unsaved      bool
	buffer       []byte
}

func (f *forwarder) run(ctx context.Context) {
	f.load()
	defer f.out.close()
	defer f.save()
	for saved := (time.Time{}); ctx.Err() == nil; {
		more, err := f.forward(ctx)
		if ctx.Err() != nil {
			return
		}
		if f.problems.setResult(err) {
			f.log.Warn("cannot forward container logs; retrying", "err", err)
		}
		if time.Since(saved) >= saveInterval {
			saved = time.Now()
			f.save()
		}
		switch {
		case more:
		case err != nil:
			delay.Sleep(ctx, retryInterval)
		default:
			delay.Sleep(ctx, pollInterval)
		}
	}
}

func (f *forwarder) load() {
	var err error
	f.positions, err = loadPositions(f.path)
	f.skipExisting, f.buffer = err != nil, make([]byte, readBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("cannot read the positions of log forwarding; forwarding only new lines", "err", err)
	}
}

func (f *forwarder) save() {
	if !f.unsaved {
		return
	}
	if err := f.positions.save(f.path); err != nil {
		f.log.Warn("cannot save the positions of log forwarding; a restart would repeat lines", "err", err)
		return
	}
	f.unsaved = false
}

// batch has messages, and the changes of the positions that follow their delivery.
type batch struct {
	messages []syslog.Message
	bytes    int
	commits  []func()
}

// forward gives each container one turn, and reports whether one has more to send. A file that cannot be read does not
// hold up the other containers.
func (f *forwarder) forward(ctx context.Context) (more bool, err error) {
	readErr := f.refresh()
	var b batch
	for _, run := range f.index.runs {
		runHasMore, err := f.read(run, &b)
		more = more || runHasMore
		if readErr == nil {
			readErr = err
		}
		if b.bytes >= batchBytes {
			if err := f.flush(ctx, &b); err != nil {
				return false, err
			}
		}
	}
	if err := f.flush(ctx, &b); err != nil {
		return false, err
	}
	return more, readErr
}

func (f *forwarder) flush(ctx context.Context, b *batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(b.messages) > 0 {
		if err := f.out.send(ctx, b.messages); err != nil {
			return err
		}
	}
	for _, commit := range b.commits {
		commit()
		f.unsaved = true
	}
	*b = batch{}
	return nil
}

// refresh updates the index if a directory has changed, and forgets the files that are gone.
func (f *forwarder) refresh() error {
	if !f.index.isOutdated() {
		return nil
	}
	gone, err := f.index.scan(f.logs)
	if f.skipExisting {
		f.skipExisting, f.unsaved = false, true
		for id, file := range f.index.files {
			f.positions.Offsets[id] = file.size
		}
	}
	for _, file := range gone {
		if file.size > max(f.positions.Offsets[file.id], file.readSize) {
			f.log.Warn("a container log was deleted before it was forwarded", "path", file.path)
			f.problems.noteLoss()
		}
	}
	if err == nil && f.index.scans > maxMisses {
		maps.DeleteFunc(f.positions.Offsets, func(id string, _ int64) bool { return f.index.files[id] == nil })
		maps.DeleteFunc(f.positions.Unfinished, func(id string, _ unfinished) bool { return !f.index.hasRun(id) })
	}
	return err
}

// read adds the next lines of a run to the batch. It reads the oldest file that has any.
func (f *forwarder) read(run *containerRun, b *batch) (more bool, err error) {
	joiner := lineJoiner{unfinished: f.positions.Unfinished[run.id], node: f.node, prefix: run.prefix}
	stage := func(commit func()) {
		b.messages = append(b.messages, joiner.messages...)
		for _, m := range joiner.messages {
			b.bytes += len(m.Text) + headerBytes
		}
		rest := joiner.unfinished
		b.commits = append(b.commits, commit, func() {
			if delete(f.positions.Unfinished, run.id); rest.hasText() || rest.Inside != "" {
				f.positions.Unfinished[run.id] = rest
			}
		})
	}
	for i, file := range run.files {
		if file.misses >= maxMisses { // It is gone, but the index forgets no file while a directory cannot be read.
			continue
		}
		if present, err := file.updateSize(); !present {
			return false, err
		}
		offset := min(f.positions.Offsets[file.id], file.size) // A power cut can shorten a file.
		if offset == file.size || file.readSize == file.size {
			continue
		}
		data, err := f.readAt(file, offset)
		if len(data) == 0 {
			return false, err
		}
		full := len(data) == len(f.buffer)
		used, end := joiner.consume(data, full), offset+int64(len(data))
		stage(func() {
			if f.positions.Offsets[file.id] = offset + int64(used); !full {
				file.readSize = end
			}
		})
		return full || i < len(run.files)-1, nil
	}
	if joiner.hasText() {
		joiner.finish(run.files[len(run.files)-1].modified)
		stage(func() {})
	}
	return false, nil
}

// readAt returns nothing if the file has been renamed since the scan.
func (f *forwarder) readAt(file *logFile, offset int64) ([]byte, error) {
	opened, err := os.Open(file.path)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	defer opened.Close()
	if head, err := readHead(opened); err != nil || head != file.head {
		return nil, err
	}
	n, err := opened.ReadAt(f.buffer, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return f.buffer[:n], nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
