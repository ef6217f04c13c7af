package upkeep

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// Agent runs as root, configures apt, and carries out the package tasks that the cluster assigns to this host.
type Agent struct {
	Place
	// Serves is the daemon's health check. It returns nil if the daemon is serving.
	Serves func(context.Context) error
	Log    *slog.Logger
}

// acceptedTask is an accepted Task and its progress, as stored on disk.
type acceptedTask struct {
	upkeepapi.Task
	// Boot identifies the boot during which the task was accepted.
	Boot string `json:"boot"`
	// Apt is written again before the task runs apt, because the task may be resumed much later.
	Apt *upkeepapi.Apt `json:"apt,omitempty"`
	// Change is set after the packages are downloaded and before any is installed.
	Change *packageChange `json:"change,omitempty"`
	// Failed is the installation error. It is set before the rollback starts.
	Failed string `json:"failed,omitempty"`
}

// Run resumes any unfinished Task, applies any pending DesiredState, and returns when no work is left.
func (a Agent) Run(ctx context.Context) error {
	unix.Umask(0o022) // apt's downloader and controld must be able to read these files
	if err := os.MkdirAll(a.Dir(), 0o755); err != nil {
		return err
	}
	// Lock out the other daemon's agent, which writes the same apt files.
	lock, err := os.Open(filepath.Dir(a.Dir()))
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	var r upkeepapi.Report
	_ = readJSON(a.file("report.json"), &r) // there is no report before the first run
	for {
		if err := a.runAcceptedTask(ctx, &r); err != nil {
			return err
		}
		// Rename the file, because systemd keeps starting this service while it exists.
		taken := a.desiredStateFile() + ".taken"
		if err := os.Rename(a.desiredStateFile(), taken); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		desired, err := readDesiredState(taken)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return errors.Join(fmt.Errorf("%s: %w", taken, err), os.Remove(taken))
		}
		if err := a.applyDesiredState(desired, &r); err != nil {
			return err
		}
		_ = os.Remove(taken) // systemd may have removed it already when the daemon stopped
	}
}

func (a Agent) applyDesiredState(desired upkeepapi.DesiredState, r *upkeepapi.Report) error {
	invalidApt := a.invalidInputError(validateApt(desired.Apt))
	if r.Problem = ""; desired.Apt != nil {
		err := invalidApt
		if err == nil {
			err = a.setUpApt(desired)
		}
		if err != nil {
			r.Problem = "cannot configure apt for the supply: " + err.Error()
			a.Log.Error("cannot configure apt for the supply", "err", err)
		}
	}
	if !desired.Upgrading {
		a.removeDownloads()
	}
	if desired.Order != nil && desired.Order.ID != r.Order {
		if err := a.acceptTask(desired, invalidApt); err != nil {
			a.Log.Error("cannot accept the package task", "err", err)
			*r = upkeepapi.Report{Order: desired.Order.ID, Problem: r.Problem, Failed: err.Error()}
		}
	}
	return a.writeReport(r)
}

func (a Agent) acceptTask(desired upkeepapi.DesiredState, invalidApt error) error {
	invalidTask := a.invalidInputError(validateTask(*desired.Order))
	if err := errors.Join(invalidApt, invalidTask); err != nil {
		return err
	}
	if err := a.pinExecutable(); err != nil {
		return err
	}
	return writeJSON(a.file("order.json"), acceptedTask{Task: *desired.Order, Boot: bootID(), Apt: desired.Apt}, 0o600)
}

// setUpApt writes apt's files. The upgrade that first gives a peer its own password has fetched package lists without the
// application packages, so the lists are fetched again.
func (a Agent) setUpApt(desired upkeepapi.DesiredState) error {
	_, err := os.Stat(filepath.Join(a.Root, PeerAuthFile))
	first := err != nil && desired.Apt.PeerPassword != ""
	if err := a.writeAptConfig(desired.Apt); err != nil {
		return err
	}
	if first && desired.Upgrading {
		if _, err := a.runAptGet("new", "update"); err != nil {
			a.Log.Warn("cannot update the package lists; run `apt-get update` before installing an application", "err", err)
		}
	}
	return nil
}

func (a Agent) writeReport(r *upkeepapi.Report) error {
	r.Installed = installedVersions(upkeepapi.Own...)
	return writeJSON(a.file("report.json"), r, 0o644)
}

// removeDownloads deletes the downloaded packages.
func (a Agent) removeDownloads() {
	_, _ = os.RemoveAll(a.file("new")), os.RemoveAll(a.file("old")) // a failure only wastes disk space
}

// pinExecutable saves the running binary, so that the unit keeps using it until the Task is finished, whichever version
// is installed meanwhile.
func (a Agent) pinExecutable() error {
	_ = os.Remove(a.file("program")) // left over if the previous task was interrupted during cleanup
	if self, err := os.Executable(); err == nil && os.Link(self, a.file("program")) == nil {
		return nil
	}
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	return errors.Join(atomicfile.Write(a.file("program"), self, 0o755), self.Close())
}

func bootID() string {
	// Include the start time of PID 1, because a host in a container shares the machine's boot ID.
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	initStat, _ := os.ReadFile("/proc/1/stat")
	const startTimeField = 21
	if f := strings.Fields(string(initStat)); len(f) > startTimeField {
		return strings.TrimSpace(string(id)) + " " + f[startTimeField]
	}
	return string(id)
}

// runAcceptedTask carries out the task on disk, if there is one. If ctx is cancelled, the task is left for the next run.
func (a Agent) runAcceptedTask(ctx context.Context, r *upkeepapi.Report) error {
	var j acceptedTask
	if err := readJSON(a.file("order.json"), &j); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return errors.Join(err, os.Remove(a.file("order.json")))
	}
	if j.ID != r.Order {
		a.Log.Info("running a package task", "order", j.ID, "act", j.Act, "packages", j.Packages)
		err := a.runAction(ctx, &j)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		*r = upkeepapi.Report{Order: j.ID, Problem: r.Problem}
		if j.Change != nil {
			r.Before, r.OneWay = j.Change.Before, j.Change.OneWay
		}
		if err != nil {
			r.Failed = err.Error()
			a.Log.Error("package task failed", "order", j.ID, "err", err)
		}
		if err := a.writeReport(r); err != nil {
			return err
		}
	}
	err := os.Remove(a.file("order.json"))
	_ = os.Remove(a.file("program"))
	return err
}

func (a Agent) runAction(ctx context.Context, j *acceptedTask) (err error) {
	if j.Apt != nil && j.Act != upkeepapi.Reboot {
		// An installation that has begun must finish or roll back in any case.
		if err := a.writeAptConfig(j.Apt); err != nil && j.Change == nil {
			return fmt.Errorf("apt was not run, because its sources may be wrong: %w", err)
		}
	}
	switch j.Act {
	case upkeepapi.Preflight:
		j.Change, err = a.planAndDownload(j.Task)
		return err
	case upkeepapi.Install:
		return a.install(ctx, j)
	case upkeepapi.Reboot:
		if j.Boot != bootID() {
			return a.waitForHealthyDaemon(ctx)
		}
		if _, err := runWithLockRetry("systemctl", "reboot"); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}
	return fmt.Errorf("this version of %s does not support the action %q", a.Daemon, j.Act)
}

// install installs the packages, and rolls them back if that fails or the daemon does not become healthy.
func (a Agent) install(ctx context.Context, j *acceptedTask) (err error) {
	resumed := j.Change != nil
	if !resumed {
		if j.Change, err = a.planAndDownload(j.Task); err != nil || len(j.Change.To) == 0 {
			return err
		}
		if j.System {
			if err := a.recordSystemUpgrade(j.Change); err != nil {
				return err
			}
		}
		if err := writeJSON(a.file("order.json"), j, 0o600); err != nil {
			return err
		}
	}
	if j.Failed == "" {
		err := a.installAndCheck(ctx, j.Change, resumed)
		if ctx.Err() != nil {
			return err
		}
		if err == nil {
			a.removeDownloads()
			return nil
		}
		j.Failed = err.Error()
		_ = writeJSON(a.file("order.json"), j, 0o600) // the rollback may still work on a full disk
	}
	if j.OneWay {
		return fmt.Errorf("%s\nThe host keeps the new packages, because the earlier %s cannot read the new store format: fix the cause and run `controld upgrade` again, or restore the snapshot with the earlier packages", j.Failed, a.Daemon)
	}
	if err := a.rollBackAndCheck(ctx); err != nil {
		return fmt.Errorf("%s\nThe rollback to the packages in %s also failed: %w", j.Failed, a.file("old"), err)
	}
	return fmt.Errorf("%s\nThe host was rolled back to its previous packages, and %s is serving", j.Failed, a.Daemon)
}

func (a Agent) installAndCheck(ctx context.Context, c *packageChange, resumed bool) error {
	if err := a.installDownloaded(c, resumed); err != nil {
		return err
	}
	return a.waitForHealthyDaemon(ctx)
}

func (a Agent) rollBackAndCheck(ctx context.Context) error {
	if err := a.rollBack(); err != nil {
		return err
	}
	return a.waitForHealthyDaemon(ctx)
}
