package main

import (
	"bytes"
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

// appliedWithin is how long an installation waits: a webhook that it brings has to start before its objects pass.
const appliedWithin = 2 * time.Minute

func askApplications(ctx context.Context, method, remove string) (all []applications.Status, err error) {
	err = peer.NewAdmin(peer.AdminSocket).Call(ctx, method, "/v1/applications?"+url.Values{"remove": {remove}}.Encode(), nil, &all)
	return all, err
}

func applicationsCommand(f *flags) *cobra.Command {
	var output string
	c := &cobra.Command{
		Use: "applications", Short: "Show what the cluster runs from the peers' directories of manifests", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := askApplications(c.Context(), http.MethodGet, "")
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
			return installApplication(c.Context(), c.OutOrStdout(), args[0], args[1], file)
		},
	}, &cobra.Command{
		Use: "remove NAME", Short: "Take an application out of this peer's directory; its package runs this", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			file, err := applicationFile(f, args[0])
			if err != nil {
				return err
			}
			return removeApplication(c.Context(), c.OutOrStdout(), args[0], file)
		},
	})
	return c
}

func printApplications(w io.Writer, all []applications.Status) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tSTATE\tOBJECTS\tON")
	for _, a := range all {
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\n", a.Name, a.State, a.Objects, strings.Join(a.Peers, ","))
	}
	for _, a := range all {
		if a.Problem != "" {
			fmt.Fprintf(t, "\n%s: %s\n", a.Name, a.Problem)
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
	if b, err := os.ReadFile(file); err == nil && !bytes.HasPrefix(b, []byte(installed)) {
		return fmt.Errorf("%s is of no package, and stays: give it another name, or remove it yourself", file)
	}
	return nil
}

// installApplication takes manifests.yaml and the archives in images/ of a directory, the images first.
func installApplication(ctx context.Context, out io.Writer, name, dir, file string) error {
	text, err := os.ReadFile(filepath.Join(dir, "manifests.yaml"))
	if err != nil {
		return err
	}
	if err := notByHand(file); err != nil {
		return err
	}
	if _, err := askApplications(ctx, http.MethodGet, ""); err != nil {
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
	s, err := awaitApplication(ctx, out, name, "")
	if err == nil {
		fmt.Fprintf(out, "application %s is applied: %d objects\n", name, s.Objects)
	}
	return err
}

func removeApplication(ctx context.Context, out io.Writer, name, file string) error {
	// None of these is a failure: its package must be able to go.
	if err := notByHand(file); err != nil {
		fmt.Fprintln(out, err)
		return nil
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	all, err := askApplications(ctx, http.MethodGet, "")
	if err == nil && !slices.ContainsFunc(all, func(a applications.Status) bool { return a.Name == name }) {
		fmt.Fprintf(out, "the cluster has no application %s\n", name)
		return nil
	}
	if err != nil {
		fmt.Fprintf(out, "the cluster hears that %s is removed when this host serves as its peer: %v\n", name, err)
		return nil
	}
	s, err := awaitApplication(ctx, out, name, name)
	switch {
	case err != nil:
	case s.Name != "":
		fmt.Fprintf(out, "application %s runs on, since it is in the directory of %s\n", name, strings.Join(s.Peers, ", "))
	default:
		fmt.Fprintf(out, "application %s is gone; its namespaces, claims and definitions of resources stay\n", name)
	}
	return err
}

// awaitApplication tells the directory, and returns when the application is applied, or is no more.
func awaitApplication(ctx context.Context, out io.Writer, name, remove string) (s applications.Status, err error) {
	told := false
	for end, method := time.Now().Add(appliedWithin), http.MethodPost; ; {
		var all []applications.Status
		if all, err = askApplications(ctx, method, remove); err == nil {
			i := slices.IndexFunc(all, func(a applications.Status) bool { return a.Name == name })
			if i < 0 {
				return applications.Status{}, nil
			}
			if s, method = all[i], http.MethodGet; s.State == applications.Applied {
				return s, nil
			}
			err = fmt.Errorf("application %s is %s: %s", name, s.State, s.Problem)
		}
		if s.State == applications.Broken {
			return s, err
		}
		if !told && s.State != applications.Applying && s.State != applications.Removing {
			told = true
			fmt.Fprintf(out, "%v\nthis may pass, as when something has to start first: waiting up to %s\n", err, appliedWithin)
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return s, fmt.Errorf("%w\nthe cluster goes on trying: see `controld applications`", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
