// Package appinstall installs and removes an application on one peer, usually for a maintainer script of its package.
package appinstall

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// applyTimeout is how long an installation waits. An application's own webhook may have to start before its other
// objects are admitted. Time spent in hooks does not count, because each hook has its own timeout.
const applyTimeout = 2 * time.Minute

// An Installer installs or removes one application.
type Installer struct {
	Name      string
	File      string         // the application's manifests in this peer's applications directory
	Daemon    hostapi.Target // this peer's admin socket
	Out       io.Writer
	AddImages func(ctx context.Context, archives []string) error
}

func (i Installer) list(ctx context.Context) ([]applications.Status, error) {
	return hostapi.Call(ctx, i.Daemon, applications.StatusRoute, hostapi.None{})
}

// find returns the status of this application, or a zero Status.
func (i Installer) find(all []applications.Status) applications.Status {
	for _, status := range all {
		if status.Name == i.Name {
			return status
		}
	}
	return applications.Status{}
}

// installedMarker is the first line of a manifest file that `controld applications install` wrote.
const installedMarker = "# Put here by `controld applications install`, and replaced by the next.\n"

// checkInstalledByPackage fails for a file without installedMarker, so that an operator's own file is never replaced or
// deleted.
func checkInstalledByPackage(file string) error {
	b, err := inputlimit.Manifests.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(b, []byte(installedMarker)) {
		return fmt.Errorf("%s was not installed by a package and is left unchanged: rename or remove it yourself", file)
	}
	return nil
}

// Install adds the archives in dir/images to the supply, copies dir/manifests.yaml to i.File, and waits until
// the manifests are applied.
func (i Installer) Install(ctx context.Context, dir string) error {
	text, err := inputlimit.Manifests.ReadFile(filepath.Join(dir, "manifests.yaml"))
	if err != nil {
		return err
	}
	if calledByMaintainerScript(i.Name) && applications.VersionOf(text) == "" { // An earlier tripod-pack made the package.
		text = applications.WithVersion(text, dpkgField(ctx, i.Name, "Version"))
	}
	if err := checkInstalledByPackage(i.File); err != nil {
		return err
	}
	if _, err := i.list(ctx); err != nil {
		return fmt.Errorf("applications can only be installed on a peer that is serving: %w", err)
	}
	if images, _ := filepath.Glob(filepath.Join(dir, "images", "*.tar")); len(images) > 0 {
		if err := i.AddImages(ctx, images); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(i.File), 0o755); err != nil {
		return err
	}
	if err := applications.CancelRemoval(filepath.Dir(i.File), i.Name); err != nil {
		return err
	}
	// Mode 0644 is safe, because only controld can enter the state directory.
	if err := atomicfile.Write(i.File, io.MultiReader(strings.NewReader(installedMarker), bytes.NewReader(text)), 0o644); err != nil {
		return err
	}
	s, err := i.submitAndWait(ctx, applications.ChangeRequest{Install: i.Name})
	for _, warning := range s.Warnings {
		fmt.Fprintf(i.Out, "warning: %s\n", warning)
	}
	switch {
	case err != nil:
		return err
	case s.Name == "":
		return fmt.Errorf("the cluster has no application %s: check that controld reads %s, and that nobody removed the file", i.Name, filepath.Dir(i.File))
	}
	fmt.Fprintf(i.Out, "application %s is applied: %d objects\n", i.Name, s.Objects)
	if len(s.FailedJobs) > 0 || s.State == applications.Degraded {
		_, _ = fmt.Fprintf(i.Out, "warning: %s\n", s.Problem)
	}
	return nil
}

// submitAndWait sends a request, and returns when the application is applied, is gone (with a zero Status), or has failed.
func (i Installer) submitAndWait(ctx context.Context, request applications.ChangeRequest) (s applications.Status, err error) {
	poll := func(ctx context.Context) ([]applications.Status, error) {
		return hostapi.Call(ctx, i.Daemon, applications.ChangeRoute, request)
	}
	warned, end := false, time.Now().Add(applyTimeout)
	for progress := cli.Watch(i.Out, 200*time.Millisecond); !time.Now().After(end) && progress.Next(ctx); {
		var all []applications.Status
		if all, err = poll(ctx); err == nil {
			s, poll = i.find(all), i.list
			if s.Name == "" || s.State == applications.Applied || s.State == applications.Degraded || request.Remove != "" && len(s.Peers) > 0 {
				return s, nil
			}
			if s.Waiting != "" && s.State != applications.Failing {
				end = time.Now().Add(applyTimeout)
				progress.Show(s.Waiting)
			}
			err = fmt.Errorf("application %s is %s: %s", i.Name, s.State, cmp.Or(s.Problem, s.Waiting))
		}
		if s.State == applications.Broken || s.FailedHook != "" {
			return s, err
		}
		if !warned && s.State != applications.Applying && s.State != applications.Removing {
			warned = true
			fmt.Fprintf(i.Out, "%v\nthis may be temporary, for example while a webhook starts: waiting up to %s\n", err, applyTimeout)
		}
	}
	if s.Name == "" && request.Remove != "" { // The request may not have arrived, and the missing file alone deletes nothing.
		return s, fmt.Errorf("%w\nthe application may keep running: run `controld applications remove %s` again", err, i.Name)
	}
	return s, fmt.Errorf("%w\nthe cluster keeps retrying: see `controld applications`", err)
}
