package appinstall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Remove takes the application's manifests out of this peer's directory, asks the cluster to remove it, and waits for that.
func (i Installer) Remove(ctx context.Context, noHooks bool) error {
	if calledByMaintainerScript(i.Name) && controldIsBeingRemoved(ctx) {
		fmt.Fprintf(i.Out, "application %s keeps running, because its package is removed together with controld; to delete it, run `controld applications remove %[1]s` on a peer\n", i.Name)
		return nil
	}
	all, apiErr := i.list(ctx)
	hadFiles, err := i.removeFiles()
	if err != nil {
		return err
	}
	switch {
	case apiErr != nil && hadFiles:
		return i.removeLater(apiErr, noHooks)
	case apiErr != nil:
		return i.refuse(fmt.Errorf("this peer is not serving: %w", apiErr))
	case i.find(all).Name == "" && !hadFiles:
		fmt.Fprintf(i.Out, "the cluster has no application %s: `controld applications` lists their names\n", i.Name)
		return nil
	case !hadFiles && !isBeingRemoved(i.find(all)):
		if err := i.checkNothingIsBroken(ctx); err != nil {
			return i.refuse(err)
		}
	}
	request := applications.ChangeRequest{Remove: i.Name, FilesDeleted: hadFiles}
	if noHooks {
		request.Hooks = "false"
	}
	s, err := i.submitAndWait(ctx, request)
	switch {
	case err != nil && s.FailedHook == "post-delete" && calledByMaintainerScript(i.Name):
		// The objects are gone. If the script failed, dpkg would install them again.
		fmt.Fprintf(i.Out, "warning: %v\n", err)
		return nil
	case err != nil:
	case s.Name != "":
		fmt.Fprintf(i.Out, "application %s keeps running, because it is still in the applications directory of %s\n", i.Name, strings.Join(s.Peers, ", "))
	case len(i.find(all).SharedWith) > 0:
		fmt.Fprintf(i.Out, "application %s is removed, but the objects that are also in %s keep running: see `controld applications`\n"+
			"its namespaces, PVCs and CRDs are kept too\n", i.Name, strings.Join(i.find(all).SharedWith, ", "))
	default:
		fmt.Fprintf(i.Out, "application %s is removed; its namespaces, PVCs and CRDs are kept\n", i.Name)
	}
	return err
}

func isBeingRemoved(s applications.Status) bool {
	return s.State == applications.Removing || strings.HasSuffix(s.FailedHook, "-delete")
}

// refuse leaves the application running. That is no error for a maintainer script, because dpkg must be able to remove the package.
func (i Installer) refuse(reason error) error {
	err := fmt.Errorf("%w\napplication %s is not removed: when that is fixed, run `controld applications remove %[2]s`", reason, i.Name)
	if !calledByMaintainerScript(i.Name) {
		return err
	}
	fmt.Fprintf(i.Out, "warning: %v\n", err)
	return nil
}

// removeLater leaves the request in the applications directory. It has no way to skip the hooks.
func (i Installer) removeLater(apiErr error, noHooks bool) error {
	if noHooks {
		return fmt.Errorf("this peer is not serving: %w\nwhen it is, run `controld applications remove --no-hooks %s` again", apiErr, i.Name)
	}
	if err := applications.RequestRemoval(filepath.Dir(i.File), i.Name); err != nil {
		return i.refuse(errors.Join(apiErr, err))
	}
	fmt.Fprintf(i.Out, "application %s will be removed from the cluster when this peer is serving again: %v\n", i.Name, apiErr)
	return nil
}

// checkNothingIsBroken fails if a peer cannot read one of its files, which may be the application under a new name.
func (i Installer) checkNothingIsBroken(ctx context.Context) error {
	local, err := hostapi.Call(ctx, i.Daemon, applications.ChangeRoute, applications.ChangeRequest{})
	if err != nil {
		return err
	}
	status, err := hostapi.Call(ctx, i.Daemon, applications.AllPeersRoute, hostapi.None{})
	if errors.Is(err, hostapi.ErrUnsupported) { // The daemon still runs 0.2.0.
		status.Applications, err = local, nil
	}
	if err != nil {
		return err
	}
	for _, s := range status.Applications {
		if s.State == applications.Broken && s.Name != i.Name {
			return fmt.Errorf("the objects of %s may have moved to %s, which is broken: %s", i.Name, s.Name, s.Problem)
		}
	}
	return nil
}

// localFiles returns the application's paths in this peer's directory: the file that a package installed, if any, and
// those of the operator.
func (i Installer) localFiles() (installed string, own []string, err error) {
	paths, err := applications.Paths(filepath.Dir(i.File), i.Name)
	for _, path := range paths {
		if path == i.File && checkInstalledByPackage(path) == nil {
			installed = path
		} else {
			own = append(own, path)
		}
	}
	return installed, own, err
}

// removeFiles deletes the file that a package installed. The operator's own files may be the only copy, so it moves them
// to a hidden directory. The removal of a package leaves those alone.
func (i Installer) removeFiles() (hadFiles bool, err error) {
	installed, own, err := i.localFiles()
	if err != nil {
		return false, err
	}
	if len(own) > 0 && calledByMaintainerScript(i.Name) {
		fmt.Fprintf(i.Out, "%s was not installed by a package and is left unchanged\n", strings.Join(own, ", "))
	} else if len(own) > 0 {
		aside, err := os.MkdirTemp(filepath.Dir(i.File), ".removed-"+i.Name+"-")
		if err != nil {
			return false, err
		}
		for _, path := range own {
			if err := os.Rename(path, filepath.Join(aside, filepath.Base(path))); err != nil {
				return false, err
			}
			fmt.Fprintf(i.Out, "moved %s to %s\n", path, aside)
		}
		hadFiles = true
	}
	if installed == "" {
		return hadFiles, nil
	}
	return true, os.Remove(installed)
}

// PreviewRemoval prints what Remove would do.
func (i Installer) PreviewRemoval(ctx context.Context, out io.Writer) error {
	installed, own, err := i.localFiles()
	if err != nil {
		return err
	}
	if installed != "" {
		fmt.Fprintf(out, "This deletes %s.\n", installed)
	}
	for _, path := range own {
		fmt.Fprintf(out, "This moves %s to a hidden directory beside it.\n", path)
	}
	all, err := i.list(ctx)
	switch s := i.find(all); {
	case err != nil && installed == "" && len(own) == 0:
		return fmt.Errorf("this peer is not serving: %w", err)
	case err != nil:
		fmt.Fprintf(out, "The cluster acts on that when this peer is serving again: %v\n", err)
	case s.Name == "":
		fmt.Fprintf(out, "The cluster has no application %s.\n", i.Name)
	default:
		fmt.Fprintf(out, "The application is installed on: %s. When no peer has it, its objects are deleted, "+
			"except namespaces, PVCs, CRDs and those that another application has.\n", cmp.Or(strings.Join(s.Peers, ", "), "no peer"))
	}
	return nil
}
