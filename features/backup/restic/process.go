package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

const workDirPrefix = "tripod-restic-"

// restic inherits these descriptors. The socket is addressed through its directory's descriptor, because the path of a
// socket is limited to 108 bytes.
const (
	childRepository  = "rest:http+unix:///proc/self/fd/3/" + socketName + ":/"
	childPassword    = "/proc/self/fd/4"
	childNewPassword = "/proc/self/fd/5"
	// firstExtraDescriptor is that of the first of command.extraFiles.
	firstExtraDescriptor = 6
)

// Exit codes of restic.
const (
	exitNoRepository  = 10
	exitWrongPassword = 12
)

// maxPasswordBytes is the smallest capacity of a pipe.
const maxPasswordBytes = 4096

// command is one run of restic. Only args is required.
type command struct {
	args        []string
	dir         string
	newPassword sitebackup.Secret
	stdin       io.Reader
	stdinBytes  int64
	stdout      io.Writer
	// downloads receives a copy of the packs that restic reads.
	downloads  io.Writer
	extraFiles []*os.File
}

func (r Repository) run(ctx context.Context, c command) (err error) {
	if r.Program == "" {
		if r.Program, err = Find(); err != nil {
			return err
		}
	}
	work, err := workdir.New(r.TempDir, workDirPrefix)
	if err != nil {
		return fmt.Errorf("create a directory for restic: %w", err)
	}
	defer workdir.Remove(work)
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	server, err := startServer(ctx, abort, work, r.Handler, c.downloads)
	if err != nil {
		return fmt.Errorf("create a socket for restic: %w", err)
	}
	var log errorLog
	if c.args[0] == "restore" { // restic would download all remaining files too.
		log.abortRestore = abort
	}
	err = r.execute(ctx, abort, work, c, &lineWriter{handle: log.add})
	unanswered := server.stop(ctx)
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	if err == nil && !log.incomplete {
		return nil
	}
	if err == nil {
		err = errIncomplete
	}
	if unanswered != nil {
		return unanswered
	}
	err = fmt.Errorf("restic %s: %w: %s", c.args[0], err, cmp.Or(strings.Join(log.lines, "; "), "no message"))
	if r.isDamage(ctx, c, err, log) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// isDamage classifies the failure of a run in which the destination answered every request.
func (r Repository) isDamage(ctx context.Context, c command, err error, log errorLog) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || log.localFailure {
		return false
	}
	if exit.ExitCode() == exitNoRepository || exit.ExitCode() == exitWrongPassword {
		return c.args[0] == "check"
	}
	if !log.damage {
		return false
	}
	// If a disk was unmounted during the run, its files only seemed to be missing.
	status, _ := request(ctx, r.Handler, http.MethodHead, "/config")
	return status == http.StatusOK
}

func (r Repository) execute(ctx context.Context, abort context.CancelCauseFunc, work *os.File, c command, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, r.Program, append([]string{"--json"}, c.args...)...)
	cmd.Dir, cmd.Stderr, cmd.ExtraFiles = c.dir, stderr, []*os.File{work}
	cmd.Env = []string{
		"RESTIC_REPOSITORY=" + childRepository, "RESTIC_PASSWORD_FILE=" + childPassword, "RESTIC_PROGRESS_FPS=2",
		"RESTIC_CACHE_DIR=" + work.Name() + "/cache", "TMPDIR=" + work.Name(),
		// Each mount of a snapshot has another device number, which would otherwise make every directory look changed.
		"RESTIC_FEATURES=device-id-for-hardlinks",
		// restic stores a zone's offset in whole minutes, which would change times from when the host's zone had another.
		"TZ=UTC",
	}
	for _, password := range []sitebackup.Secret{r.Password, c.newPassword} {
		pipe, err := passwordPipe(password)
		if err != nil {
			return err
		}
		defer pipe.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, pipe)
	}
	cmd.ExtraFiles = append(cmd.ExtraFiles, c.extraFiles...)
	if c.stdout != nil {
		cmd.Stdout = abortingWriter{c.stdout, abort}
	}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}

	// The kernel sends Pdeathsig when the thread that started the child ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	// When memory runs out, the kernel must kill a backup before a pod. The write fails if restic has already exited.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0)

	var input sync.WaitGroup
	defer input.Wait()
	input.Go(func() {
		// After a failure the pipe stays open until restic is dead, because restic saves a snapshot at the end of its input.
		if err := copyInput(stdin, c.stdin, c.stdinBytes); err != nil {
			abort(err)
			return
		}
		stdin.Close()
	})
	return cmd.Wait()
}

// copyInput fails unless source has exactly size bytes. It ignores write errors, which mean that restic has failed.
func copyInput(stdin io.Writer, source io.Reader, size int64) error {
	if source == nil {
		return nil
	}
	var writeErr error
	n, err := io.Copy(abortingWriter{stdin, func(err error) { writeErr = err }}, io.LimitReader(source, size+1))
	switch {
	case writeErr != nil:
		return nil
	case err != nil:
		return fmt.Errorf("read the data to back up: %w", err)
	case n < size:
		return fmt.Errorf("the data to back up ended after %d of %d bytes", n, size)
	case n > size:
		return fmt.Errorf("the data to back up is longer than the expected %d bytes", size)
	}
	return nil
}

// abortingWriter passes the error of a failed write to abort.
type abortingWriter struct {
	w     io.Writer
	abort func(error)
}

func (w abortingWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	if err != nil {
		w.abort(err)
	}
	return n, err
}

func passwordPipe(password sitebackup.Secret) (*os.File, error) {
	if len(password) > maxPasswordBytes {
		return nil, fmt.Errorf("the password is longer than %d bytes", maxPasswordBytes)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if _, err := w.WriteString(string(password)); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}
