package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controlplane"
	"github.com/tripod-cluster/tripod/controlplane/enroll"
	"github.com/tripod-cluster/tripod/controlplane/seal"
)

func verifyCommand(f *flags) *cobra.Command {
	var output, keyFile string
	var skip bool
	c := &cobra.Command{
		Use: "verify SNAPSHOT", Short: "Say whether a snapshot would bring the cluster back", Args: cobra.ExactArgs(1),
		Long: "verify reads the whole snapshot, checks it as a restore does, and says what is in it: the\nobjects by kind, whether those that are encrypted at rest can be read with the keys of this\nhost, and whether the sealed document with the cluster's authorities is there and who can\nopen it. It changes nothing. controld does the same by itself once a week for the newest\nsnapshot at each place: see `controld status`.\n" + whichSnapshot + "\n\nExit codes: 0 all of it can be used; 1 it is damaged or empty, or the command failed; 2 some objects\ncannot be read, or the recovery key does not fit.",
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			text, err := enroll.ReadRecoveryKey(c.InOrStdin(), keyFile)
			if err != nil {
				return err
			}
			var key age.Identity
			if text != "" {
				if key, err = seal.ParseRecoveryKey(text); err != nil {
					return err
				}
			}
			path, done, err := fetch(c.Context(), cfg, args[0])
			if err != nil {
				return err
			}
			defer done()
			r, err := controlplane.VerifySnapshot(c.Context(), cfg, path, skip, key)
			if err != nil {
				return err
			}
			if err := printer(c, output, r, func(w io.Writer) error { return printReport(w, r) }); err != nil {
				return err
			}
			switch {
			case key != nil && !r.Document.Found:
				return codeError{fmt.Errorf("there is nothing in the snapshot that the recovery key could open"), exitDegraded}
			case key != nil && !r.Document.Opened:
				return codeError{fmt.Errorf("the sealed document was not opened: %s", r.Document.Error), exitDegraded}
			case r.Unreadable > 0 && (key == nil || r.Lost > 0): // who restores by the key has what it opens
				return codeError{fmt.Errorf("%d objects cannot be read with the keys of this host, %d of them neither with those in the sealed document: %s", r.Unreadable, r.Lost, r.Because), exitDegraded}
			}
			return nil
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "json")
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the cluster's recovery key, - for standard input: opens the sealed document with it")
	c.Flags().BoolVar(&skip, "skip-hash-check", false, "take a file without a checksum, or with a wrong one")
	return c
}

func printReport(w io.Writer, r backup.Report) error {
	if err := printInfo(w, r.Info); err != nil {
		return err
	}
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintf(t, "encrypted at rest\t%d objects; %d of them cannot be read with the keys of this host, %d neither with those in the sealed document\n", r.Encrypted, r.Unreadable, r.Lost)
	fmt.Fprintf(t, "sealed document\t%s\n", describe(r.Document))
	for _, k := range r.Document.Recovery {
		fmt.Fprintf(t, "opened by\t%s\n", k)
	}
	fmt.Fprintln(t, "\nOBJECTS\tNUMBER")
	for _, k := range slices.Sorted(maps.Keys(r.Kinds)) {
		fmt.Fprintf(t, "%s\t%d\n", k, r.Kinds[k])
	}
	return t.Flush()
}

// describe says what a snapshot's sealed document is good for.
func describe(d backup.Document) string {
	switch {
	case !d.Found:
		return "none: to restore on new hosts, a copy of /var/lib/controld/pki is needed"
	case !d.Opened:
		return "not opened: " + d.Error
	}
	what := []string{fmt.Sprintf("%d generations of authorities", d.Authorities)}
	if d.Encryption {
		what = append(what, "the keys of encryption at rest")
	}
	if len(d.Recovery) == 0 {
		what = append(what, "no recovery key opens it")
	}
	if d.Error != "" {
		what = append(what, d.Error)
	}
	return strings.Join(what, ", ")
}

// printSnapshots says how the snapshots at each place are.
func printSnapshots(out io.Writer, places []backup.PlaceStatus) {
	if len(places) > 0 {
		fmt.Fprintln(out)
	}
	const date = "2006-01-02 15:04 MST" // an hour comes twice a year
	for _, p := range places {
		newest := "none"
		if !p.Newest.IsZero() {
			newest = p.Newest.Local().Format(date)
		}
		if c := p.Check; c != nil && c.Error == "" {
			newest += fmt.Sprintf("; one was read back %s: %d keys", c.At.Local().Format(date), c.Keys)
		}
		if p.Others > 0 {
			newest += fmt.Sprintf("; %d of other clusters are there", p.Others)
		}
		fmt.Fprintf(out, "newest snapshot (%s): %s\n", p.Place, newest)
	}
}
