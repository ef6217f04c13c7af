// Package freeze pauses file systems and containers for a limited time.
//
// A separate process both freezes and thaws, so the limit holds at whatever moment its parent is stopped or killed. If
// that process dies, the parent thaws. If both die, Recover thaws what a record names.
package freeze

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// ErrTimeout means that the freeze ended before the work was done.
var ErrTimeout = errors.New("the freeze timed out")

var errProcessEnded = errors.New("the process that freezes the volumes ended unexpectedly: see `journalctl -u noded`")

// Process is a running freeze process. It serves one call of During.
type Process struct {
	process *os.Process
	record  string
	devices []uint64
	skipped []uint64
	stdin   *os.File
	replies chan reply
	exited  chan struct{}
	thawErr error // valid once exited is closed
}

// Start starts a process for the file systems, without freezing them. dir holds its record. With scope, the process gets
// its own systemd unit, so that it survives a kill of the caller's whole unit. The program must call RunIfRequested.
func Start(ctx context.Context, dir string, roots []*blockdev.Root, scope bool, log *slog.Logger) (*Process, error) {
	// This path leads to the running version even after a package upgrade.
	command := []string{fmt.Sprintf("/proc/%d/exe", os.Getpid()), processArgument}
	for _, r := range roots {
		command = append(command, strconv.FormatUint(r.Device, 10))
	}
	if scope {
		p, err := start(ctx, dir, roots, append([]string{"systemd-run", "--scope", "--quiet", "--collect", "--description=Tripod volume freeze"}, command...))
		if err == nil || ctx.Err() != nil {
			return p, err
		}
		log.Warn("cannot create a systemd scope; the freeze process runs in noded's unit", "err", err)
	}
	return start(ctx, dir, roots, command)
}

func start(ctx context.Context, dir string, roots []*blockdev.Root, command []string) (*Process, error) {
	childStdin, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childStdin.Close()
	p := &Process{record: filepath.Join(dir, "freeze-"+rand.Text()+".json"), stdin: stdin, replies: make(chan reply, 3), exited: make(chan struct{})}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = []string{} // It must not inherit the service's notification socket.
	cmd.Stdin, cmd.Stderr, cmd.SysProcAttr = childStdin, os.Stderr, &syscall.SysProcAttr{Setsid: true}
	for _, r := range roots {
		cmd.ExtraFiles, p.devices = append(cmd.ExtraFiles, r.File), append(p.devices, r.Device)
	}
	stdout, err := startWithStdout(cmd)
	if err != nil {
		stdin.Close()
		return nil, fmt.Errorf("start the process that freezes the volumes: %w", err)
	}
	p.process = cmd.Process
	go func() {
		defer close(p.exited)
		var r reply
		for in := json.NewDecoder(stdout); in.Decode(&r) == nil; {
			p.replies <- r
		}
		close(p.replies)
		if cmd.Wait() != nil {
			p.thawErr = thawRecorded(p.record)
		}
	}()
	if err := p.receive(ctx); err != nil {
		_ = p.process.Kill() // It may have exited already.
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func startWithStdout(cmd *exec.Cmd) (io.Reader, error) {
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return stdout, cmd.Start()
}

func (p *Process) receive(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case r, ok := <-p.replies:
		switch {
		case !ok:
			return errProcessEnded
		case r.TimedOut:
			return ErrTimeout
		case r.Error != "":
			return errors.New(r.Error)
		}
		return nil
	}
}

// Skip keeps During from freezing the file system on a device. A freeze by a pre hook is still undone.
func (p *Process) Skip(device uint64) {
	p.skipped = append(p.skipped, device)
}

// pausing admits one call of During with pods at a time, because the first to finish would resume a pod under the other.
var pausing = make(chan struct{}, 1)

// During freezes the containers in the pods' cgroups and then the file systems, calls work, and thaws them. It succeeds
// only if everything stayed frozen until work returned.
func (p *Process) During(ctx context.Context, pods []string, timeout time.Duration, work func(context.Context) error) (err error) {
	if len(pods) > 0 {
		select {
		case pausing <- struct{}{}:
			defer func() { <-pausing }()
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), p.Close())
		}
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Close())
		}
	}()
	cgroups, err := containerCgroups(pods)
	if err != nil {
		return err
	}
	cgroups = slices.DeleteFunc(cgroups, func(c cgroup) bool { return !c.thawed() }) // A checkpoint may have paused one.
	message, err := json.Marshal(request{Format: recordFormat, Devices: p.devices, Skipped: p.skipped, Cgroups: cgroups, Timeout: timeout})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(p.record, bytes.NewReader(message), 0o600); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrTimeout)
	defer cancel()
	advance := func() error {
		_, _ = p.stdin.Write(message) // If the process has ended, receive says why.
		return p.receive(ctx)
	}
	if err := advance(); err != nil {
		return err
	}
	if err := work(ctx); ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		return err
	}
	if cgroups, err = containerCgroups(pods); err != nil {
		return err
	}
	if slices.ContainsFunc(cgroups, cgroup.thawed) {
		return fmt.Errorf("a container started or resumed while its volumes were captured: %w", sitebackup.ErrDisturbed)
	}
	return advance()
}

// Close thaws what is still frozen, including what a hook froze, and waits for the process. It may be called again.
func (p *Process) Close() error {
	p.stdin.Close()
	<-p.exited
	if p.thawErr != nil {
		return p.thawErr
	}
	return os.RemoveAll(p.record)
}

// Recover thaws what the records in dir name. No Process may be using dir.
func Recover(dir string) error {
	records, err := filepath.Glob(filepath.Join(dir, "freeze-*.json"))
	if err != nil {
		return err
	}
	for _, record := range records {
		err = errors.Join(err, thawRecorded(record))
	}
	return err
}

func thawRecorded(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	var record request
	if err := json.Unmarshal(b, &record); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	for _, device := range record.Devices {
		root, e := blockdev.OpenRoot(device)
		if root != nil {
			_, e = root.Thaw()
			root.Close()
		}
		err = errors.Join(err, e)
	}
	for _, c := range record.Cgroups {
		err = errors.Join(err, c.thaw())
	}
	if err != nil {
		return err
	}
	return os.Remove(path)
}
