package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/applications"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// applyTimeout is how long an installation waits. An application's own webhook may have to start before its other
// objects are admitted. Time spent in hooks does not count, because each hook has its own timeout.
const applyTimeout = 2 * time.Minute

// applicationsAPI calls /v1/applications on the admin socket.
type applicationsAPI func(ctx context.Context, method string, query url.Values) ([]applications.Status, error)

func callApplicationsAPI(ctx context.Context, method string, query url.Values) (all []applications.Status, err error) {
	err = admin.Call(ctx, method, "/v1/applications?"+query.Encode(), nil, &all)
	return all, err
}

func applicationsCommand(f *flags) *cobra.Command {
	var noHooks bool
	c := cli.Reporting(&cobra.Command{
		Use:   "applications",
		Short: "List applications and their state",
		Long: `List the applications that the cluster deploys from the peers' manifest
directories, with their state and the peers on which each is installed.`,
		Example: `  controld applications
  controld applications -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := callApplicationsAPI(c.Context(), http.MethodGet, nil)
			if err != nil {
				return err
			}
			return cli.Print(c, all, func(w io.Writer) error { return printApplications(w, all) })
		},
	})
	cli.AddExplicitForm(c, "list", "  controld applications list -o json")
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "install NAME DIRECTORY",
		Short: "Install an application from a directory",
		Long: `Add the image archives in DIRECTORY/images to the supply, apply
DIRECTORY/manifests.yaml, and wait until it is applied. An application package
runs this command when it is installed.`,
		Example:           "  controld applications install shop /usr/share/tripod/applications/shop",
		ValidArgsFunction: cli.Positional(completeApplications, cli.Files),
		Args:              cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			file, err := applicationFile(f, args[0])
			if err != nil {
				return err
			}
			return installApplication(c.Context(), callApplicationsAPI, c.OutOrStdout(), args[0], args[1], file)
		},
	}))
	remove := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove an application from this peer",
		Long: `Remove the application's manifests from this peer. When no peer has them any
more, the cluster deletes the application's objects, except for namespaces, PVCs
and CRDs. An application package runs this command when it is removed.`,
		Example: `  controld applications remove shop
  controld applications remove shop --no-hooks`,
		ValidArgsFunction: cli.Positional(completeApplications),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			file, err := applicationFile(f, args[0])
			if err != nil {
				return err
			}
			return removeApplication(c.Context(), callApplicationsAPI, c.OutOrStdout(), args[0], file, noHooks)
		},
	}
	remove.Flags().BoolVar(&noHooks, "no-hooks", false, "skip the delete hooks of the application's Helm chart")
	c.AddCommand(remove)
	return c
}

func printApplications(w io.Writer, all []applications.Status) error {
	t := cli.NewTable(w, "NAME", "STATE", "OBJECTS", "ON")
	for _, a := range all {
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\n", a.Name, a.State, a.Objects, strings.Join(a.Peers, ","))
	}
	for _, a := range all {
		if note := cmp.Or(a.Problem, a.Waiting); note != "" {
			fmt.Fprintf(t, "\n%s: %s\n", a.Name, note)
		}
		for _, warning := range a.Warnings {
			fmt.Fprintf(t, "\n%s: warning: %s\n", a.Name, warning)
		}
	}
	return t.Flush()
}

func applicationFile(f *flags, name string) (string, error) {
	cfg, err := f.load()
	return filepath.Join(cfg.ApplicationsDir(), name+".yaml"), errors.Join(err, applications.ValidName(name))
}

// installedMarker is the first line of a manifest file that `controld applications install` wrote.
const installedMarker = "# Put here by `controld applications install`, and replaced by the next.\n"

// checkInstalledByPackage fails for a file without installedMarker, so that an operator's own file is never replaced or
// removed.
func checkInstalledByPackage(file string) error {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !bytes.HasPrefix(b, []byte(installedMarker)) {
		return fmt.Errorf("%s was not installed by a package and is left unchanged: rename or remove it yourself", file)
	}
	return err
}

// installApplication adds the archives in dir/images to the supply, copies dir/manifests.yaml to file, and waits until
// the manifests are applied.
func installApplication(ctx context.Context, api applicationsAPI, out io.Writer, name, dir, file string) error {
	text, err := os.ReadFile(filepath.Join(dir, "manifests.yaml"))
	if err != nil {
		return err
	}
	if calledByMaintainerScript(name) && applications.VersionOf(text) == "" { // An earlier tripod-pack made the package.
		text = applications.WithVersion(text, dpkgField(ctx, name, "Version"))
	}
	if err := checkInstalledByPackage(file); err != nil {
		return err
	}
	if _, err := api(ctx, http.MethodGet, nil); err != nil {
		return fmt.Errorf("applications can only be installed on a peer that is serving: %w", err)
	}
	if images, _ := filepath.Glob(filepath.Join(dir, "images", "*.tar")); len(images) > 0 {
		if err := addFilesToSupply(ctx, out, true, images...); err != nil { // apt has verified the package's signature
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	// Mode 0644 is safe, because only controld can enter the state directory.
	if err := atomicfile.Write(file, io.MultiReader(strings.NewReader(installedMarker), bytes.NewReader(text)), 0o644); err != nil {
		return err
	}
	s, err := awaitApplication(ctx, api, out, name, url.Values{"install": {name}})
	for _, warning := range s.Warnings {
		fmt.Fprintf(out, "warning: %s\n", warning)
	}
	switch {
	case err != nil:
		return err
	case s.Name == "":
		return fmt.Errorf("the cluster has no application %s: check that controld reads %s, and that nobody removed the file", name, filepath.Dir(file))
	}
	fmt.Fprintf(out, "application %s is applied: %d objects\n", name, s.Objects)
	if len(s.FailedJobs) > 0 {
		_, _ = fmt.Fprintf(out, "warning: %s\n", s.Problem)
	}
	return nil
}

func removeApplication(ctx context.Context, api applicationsAPI, out io.Writer, name, file string, noHooks bool) error {
	// None of the early returns below is an error, because dpkg must be able to remove the package.
	if calledByMaintainerScript(name) && controldIsBeingRemoved(ctx) {
		fmt.Fprintf(out, "application %s keeps running, because its package is removed together with controld; to delete it, run `controld applications remove %[1]s` on a peer\n", name)
		return nil
	}
	if err := checkInstalledByPackage(file); err != nil {
		fmt.Fprintln(out, err)
		return nil
	}
	// The request follows the file's removal at once, so that --no-hooks arrives before controld notices the missing file.
	all, apiErr := api(ctx, http.MethodGet, nil)
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if apiErr != nil {
		fmt.Fprintf(out, "application %s will be removed from the cluster when this peer is serving again: %v\n", name, apiErr)
		return nil
	}
	if !slices.ContainsFunc(all, func(a applications.Status) bool { return a.Name == name }) {
		fmt.Fprintf(out, "the cluster has no application %s\n", name)
		return nil
	}
	query := url.Values{"remove": {name}}
	if noHooks {
		query.Set("hooks", "false")
	}
	s, err := awaitApplication(ctx, api, out, name, query)
	switch {
	case err != nil && s.FailedHook == "post-delete" && calledByMaintainerScript(name):
		// The objects are gone. If the script failed, dpkg would install them again.
		fmt.Fprintf(out, "warning: %v\n", err)
		return nil
	case err != nil:
	case s.Name != "":
		fmt.Fprintf(out, "application %s keeps running, because it is still in the applications directory of %s\n", name, strings.Join(s.Peers, ", "))
	default:
		fmt.Fprintf(out, "application %s is removed; its namespaces, PVCs and CRDs are kept\n", name)
	}
	return err
}

// awaitApplication posts a query, and returns when the application is applied, is gone (with a zero Status), or has failed.
func awaitApplication(ctx context.Context, api applicationsAPI, out io.Writer, name string, query url.Values) (s applications.Status, err error) {
	warned, waitingFor := false, ""
	for end, method := time.Now().Add(applyTimeout), http.MethodPost; ; {
		var all []applications.Status
		if all, err = api(ctx, method, query); err == nil {
			i := slices.IndexFunc(all, func(a applications.Status) bool { return a.Name == name })
			if i < 0 {
				return applications.Status{}, nil
			}
			if s, method = all[i], http.MethodGet; s.State == applications.Applied || query.Has("remove") && len(s.Peers) > 0 {
				return s, nil
			}
			if s.Waiting != "" && s.State != applications.Failing {
				if end = time.Now().Add(applyTimeout); s.Waiting != waitingFor {
					fmt.Fprintln(out, s.Waiting)
				}
				waitingFor = s.Waiting
			}
			err = fmt.Errorf("application %s is %s: %s", name, s.State, cmp.Or(s.Problem, s.Waiting))
		}
		if s.State == applications.Broken || s.FailedHook != "" {
			return s, err
		}
		if !warned && s.State != applications.Applying && s.State != applications.Removing {
			warned = true
			fmt.Fprintf(out, "%v\nthis may be temporary, for example while a webhook starts: waiting up to %s\n", err, applyTimeout)
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return s, fmt.Errorf("%w\nthe cluster keeps retrying: see `controld applications`", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
