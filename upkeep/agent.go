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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// Agent is root's side.
type Agent struct {
	Place
	// Serves says why the daemon does not.
	Serves func(context.Context) error
	Log    *slog.Logger
}

// job is an Order that has been taken, and how far it has come.
type job struct {
	Order
	// Boot is the one in which it was taken.
	Boot string `json:"boot"`
	// Change is set when the packages are here, before the first is touched.
	Change *change `json:"change,omitempty"`
	// Failed is set when it is being taken back.
	Failed string `json:"failed,omitempty"`
}

// Run goes on with an Order that was begun, takes the Wish that waits, and returns when there is neither.
func (a Agent) Run(ctx context.Context) error {
	unix.Umask(0o022) // apt's downloader and controld read here
	if err := os.MkdirAll(a.Dir(), 0o755); err != nil {
		return err
	}
	// The other daemon's agent writes the same files of apt.
	lock, err := os.Open(filepath.Dir(a.Dir()))
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	var r Report
	_ = readJSON(a.file("report.json"), &r) // none yet
	for {
		if err := a.work(ctx, &r); err != nil {
			return err
		}
		// systemd starts this service while the file is there.
		taken := a.wishFile() + ".taken"
		if err := os.Rename(a.wishFile(), taken); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		var w Wish
		err := readJSON(taken, &w)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return errors.Join(fmt.Errorf("%s: %w", taken, err), os.Remove(taken))
		}
		if err := a.take(w, &r); err != nil {
			return err
		}
		_ = os.Remove(taken) // it goes with a daemon that stops, too
	}
}

func (a Agent) take(w Wish, r *Report) error {
	if r.Problem = ""; w.Apt != nil {
		if err := a.setUpApt(w); err != nil {
			r.Problem = "apt is not set up for the supply: " + err.Error()
			a.Log.Error("apt is not set up for the supply", "err", err)
		}
	}
	if !w.Upgrading {
		a.clear()
	}
	if w.Order != nil && w.Order.ID != r.Order {
		err := a.keepProgram()
		if err == nil {
			err = writeJSON(a.file("order.json"), job{Order: *w.Order, Boot: bootID()}, 0o600)
		}
		if err != nil {
			*r = Report{Order: w.Order.ID, Failed: err.Error()}
		}
	}
	return a.report(r)
}

// setUpApt writes apt's files. The upgrade that first gives a peer its own password has fetched package lists without the
// application packages, so the lists are fetched again.
func (a Agent) setUpApt(w Wish) error {
	_, err := os.Stat(filepath.Join(a.Root, PeerAuthFile))
	first := err != nil && w.Apt.PeerPassword != ""
	if err := w.Apt.write(a.Root); err != nil {
		return err
	}
	if first && w.Upgrading {
		if _, err := a.apt("new", "update"); err != nil {
			a.Log.Warn("cannot update the package lists; run `apt-get update` before installing an application", "err", err)
		}
	}
	return nil
}

func (a Agent) report(r *Report) error {
	r.Installed = installed(Own...)
	return writeJSON(a.file("report.json"), r, 0o644)
}

// clear removes the packages that were fetched.
func (a Agent) clear() {
	_, _ = os.RemoveAll(a.file("new")), os.RemoveAll(a.file("old")) // they cost room alone
}

// keepProgram has the unit start this very program until the Order is over, whatever is installed meanwhile.
func (a Agent) keepProgram() error {
	_ = os.Remove(a.file("program")) // of an order that ended in the middle of its end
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
	// With when the first process began: a host in a container has its machine's boot.
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	first, _ := os.ReadFile("/proc/1/stat")
	const started = 21
	if f := strings.Fields(string(first)); len(f) > started {
		return strings.TrimSpace(string(id)) + " " + f[started]
	}
	return string(id)
}

// work carries out the job on the disk, if there is one. When ctx ends, that stays for the next run.
func (a Agent) work(ctx context.Context, r *Report) error {
	var j job
	if err := readJSON(a.file("order.json"), &j); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return errors.Join(err, os.Remove(a.file("order.json")))
	}
	if j.ID != r.Order {
		a.Log.Info("carrying out", "order", j.ID, "act", j.Act, "packages", j.Packages)
		err := a.act(ctx, &j)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		*r = Report{Order: j.ID, Problem: r.Problem}
		if j.Change != nil {
			r.Before, r.OneWay = j.Change.Before, j.Change.OneWay
		}
		if err != nil {
			r.Failed = err.Error()
			a.Log.Error("it failed", "order", j.ID, "err", err)
		}
		if err := a.report(r); err != nil {
			return err
		}
	}
	err := os.Remove(a.file("order.json"))
	_ = os.Remove(a.file("program"))
	return err
}

func (a Agent) act(ctx context.Context, j *job) (err error) {
	switch j.Act {
	case Look:
		j.Change, err = a.prepare(j.Order)
		return err
	case Install:
		return a.install(ctx, j)
	case Reboot:
		if j.Boot != bootID() {
			return a.awaitDaemon(ctx)
		}
		if _, err := run("systemctl", "reboot"); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}
	return fmt.Errorf("this version of %s does not know what %q is", a.Daemon, j.Act)
}

// install changes the packages, and changes them back if that fails or the daemon does not serve then.
func (a Agent) install(ctx context.Context, j *job) (err error) {
	again := j.Change != nil
	if !again {
		if j.Change, err = a.prepare(j.Order); err != nil || len(j.Change.To) == 0 {
			return err
		}
		if err := writeJSON(a.file("order.json"), j, 0o600); err != nil {
			return err
		}
	}
	if j.Failed == "" {
		if err = a.forward(j.Change, again); err == nil {
			err = a.awaitDaemon(ctx)
		}
		if ctx.Err() != nil {
			return err
		}
		if err == nil {
			a.clear()
			return nil
		}
		j.Failed = err.Error()
		_ = writeJSON(a.file("order.json"), j, 0o600) // on a full disk, going back may still work
	}
	if j.OneWay {
		return fmt.Errorf("%s\nThe host keeps the new packages, because the earlier %s cannot read the new store format: fix the cause and run `controld upgrade` again, or restore the snapshot with the earlier packages", j.Failed, a.Daemon)
	}
	if err = a.backward(); err == nil {
		err = a.awaitDaemon(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s\nNor did it work to go back, by the packages in %s: %w", j.Failed, a.file("old"), err)
	}
	return fmt.Errorf("%s\nThe host has gone back to what it had, and %s serves", j.Failed, a.Daemon)
}
