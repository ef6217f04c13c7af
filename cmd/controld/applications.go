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
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/applications"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// appliedWithin is how long an installation waits: a webhook that it brings has to start before its objects pass. The time
// that hooks take is not counted, since each has its own timeout.
const appliedWithin = 2 * time.Minute

// applicationsAPI calls /v1/applications on the admin socket.
type applicationsAPI func(ctx context.Context, method string, query url.Values) ([]applications.Status, error)

func askApplications(ctx context.Context, method string, query url.Values) (all []applications.Status, err error) {
	err = peer.NewAdmin(peer.AdminSocket).Call(ctx, method, "/v1/applications?"+query.Encode(), nil, &all)
	return all, err
}

func applicationsCommand(f *flags) *cobra.Command {
	var output string
	var noHooks bool
	c := &cobra.Command{
		Use: "applications", Short: "Show what the cluster runs from the peers' directories of manifests", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := askApplications(c.Context(), http.MethodGet, nil)
			if err != nil {
				return err
			}
			return printer(c, output, all, func(w io.Writer) error { return printApplications(w, all) })
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "json")
	c.AddCommand(&cobra.Command{
		Use: "install NAME DIRECTORY", Short: "Add an application's images to the supply, and apply its manifests; its package runs this", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			file, err := applicationFile(f, args[0])
			if err != nil {
				return err
			}
			return installApplication(c.Context(), askApplications, c.OutOrStdout(), args[0], args[1], file)
		},
	})
	remove := &cobra.Command{
		Use: "remove NAME", Short: "Take an application out of this peer's directory; its package runs this", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			file, err := applicationFile(f, args[0])
			if err != nil {
				return err
			}
			return removeApplication(c.Context(), askApplications, c.OutOrStdout(), args[0], file, noHooks)
		},
	}
	remove.Flags().BoolVar(&noHooks, "no-hooks", false, "do not run the delete hooks of its chart")
	c.AddCommand(remove)
	return c
}

func printApplications(w io.Writer, all []applications.Status) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tSTATE\tOBJECTS\tON")
	for _, a := range all {
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\n", a.Name, a.State, a.Objects, strings.Join(a.Peers, ","))
	}
	for _, a := range all {
		if note := cmp.Or(a.Problem, a.Waiting); note != "" {
			fmt.Fprintf(t, "\n%s: %s\n", a.Name, note)
		}
	}
	return t.Flush()
}

func applicationFile(f *flags, name string) (string, error) {
	cfg, err := f.load()
	return filepath.Join(cfg.ApplicationsDir(), name+".yaml"), errors.Join(err, applications.ValidName(name))
}

// installed is the first line of a file that a package has put there.
const installed = "# Put here by `controld applications install`, and replaced by the next.\n"

// notByHand refuses to replace or remove what an operator has written.
func notByHand(file string) error {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !bytes.HasPrefix(b, []byte(installed)) {
		return fmt.Errorf("%s is of no package, and stays: give it another name, or remove it yourself", file)
	}
	return err
}

// installApplication takes manifests.yaml and the archives in images/ of a directory, the images first.
func installApplication(ctx context.Context, api applicationsAPI, out io.Writer, name, dir, file string) error {
	text, err := os.ReadFile(filepath.Join(dir, "manifests.yaml"))
	if err != nil {
		return err
	}
	if calledByPackage(name) && applications.VersionOf(text) == "" { // An earlier tripod-pack made the package.
		text = applications.WithVersion(text, dpkgField(ctx, name, "Version"))
	}
	if err := notByHand(file); err != nil {
		return err
	}
	if _, err := api(ctx, http.MethodGet, nil); err != nil {
		return fmt.Errorf("an application is installed on a peer that serves: %w", err)
	}
	if images, _ := filepath.Glob(filepath.Join(dir, "images", "*.tar")); len(images) > 0 {
		if err := addSupply(ctx, out, true, images...); err != nil { // apt has checked the package
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	// The state directory is closed to all but controld.
	if err := atomicfile.Write(file, io.MultiReader(strings.NewReader(installed), bytes.NewReader(text)), 0o644); err != nil {
		return err
	}
	s, err := awaitApplication(ctx, api, out, name, url.Values{"install": {name}})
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
	// None of these is a failure: its package must be able to go.
	if calledByPackage(name) && controldIsBeingRemoved(ctx) {
		fmt.Fprintf(out, "application %s keeps running, because its package is removed together with controld; to end it, run `controld applications remove %[1]s` on a peer\n", name)
		return nil
	}
	if err := notByHand(file); err != nil {
		fmt.Fprintln(out, err)
		return nil
	}
	// The request follows the file's removal at once, so that --no-hooks arrives before controld notices the missing file.
	all, apiErr := api(ctx, http.MethodGet, nil)
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if apiErr != nil {
		fmt.Fprintf(out, "the cluster hears that %s is removed when this host serves as its peer: %v\n", name, apiErr)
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
	case err != nil && s.FailedHook == "post-delete" && calledByPackage(name):
		// The objects are gone. If the script failed, dpkg would install them again.
		fmt.Fprintf(out, "warning: %v\n", err)
		return nil
	case err != nil:
	case s.Name != "":
		fmt.Fprintf(out, "application %s runs on, since it is in the directory of %s\n", name, strings.Join(s.Peers, ", "))
	default:
		fmt.Fprintf(out, "application %s is gone; its namespaces, claims and definitions of resources stay\n", name)
	}
	return err
}

// awaitApplication posts a query, and returns when the application is applied, is gone (with a zero Status), or has failed.
func awaitApplication(ctx context.Context, api applicationsAPI, out io.Writer, name string, query url.Values) (s applications.Status, err error) {
	warned, waitingFor := false, ""
	for end, method := time.Now().Add(appliedWithin), http.MethodPost; ; {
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
				if end = time.Now().Add(appliedWithin); s.Waiting != waitingFor {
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
			fmt.Fprintf(out, "%v\nthis may pass, as when something has to start first: waiting up to %s\n", err, appliedWithin)
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return s, fmt.Errorf("%w\nthe cluster goes on trying: see `controld applications`", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
