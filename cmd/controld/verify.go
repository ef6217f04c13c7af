package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
)

func verifyCommand(f *flags) *cobra.Command {
	var keyFile string
	var skip, allowUnauthenticated bool
	c := cli.Reporting(&cobra.Command{
		Use:   "verify SNAPSHOT",
		Short: "Check that a snapshot can restore the cluster",
		Long: "Read the whole snapshot, run the same checks as a restore, and count the objects\n" +
			"by kind. Report whether this host's keys can read the objects that are encrypted\n" +
			"at rest. Also report whether the snapshot has the sealed document, an encrypted\n" +
			"copy of the cluster's CAs, and which keys decrypt it.\n\n" +
			"The command changes nothing. controld also verifies the newest snapshot at each\n" +
			"location once a week, and `controld status` shows the result.\n\n" +
			whichSnapshot + "\n\n" +
			"Exit codes:\n" +
			"  0  the snapshot is fully usable\n" +
			"  1  the snapshot is damaged, not authenticated, empty or incompatible, or the\n" +
			"     command failed\n" +
			"  2  the given keys cannot read the snapshot, some objects or the sealed document",
		Example:           "  controld snapshot verify /mnt/backup/cluster.db --recovery-key recovery.key",
		ValidArgsFunction: f.completeSnapshots,
		Args:              cobra.ExactArgs(1),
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
			keys := snapshotKeys(c, cfg, text, allowUnauthenticated)
			keys.IgnorePeerKeys = key != nil // The check is about a new host.
			r, err := snapshotkeys.Verify(c.Context(), cfg, path, etcddb.Options{SkipHashCheck: skip, Unwrap: keys.Unwrap}, key)
			if errors.Is(err, seal.ErrNoSnapshotKey) {
				return cli.Exit(cli.ExitDegraded, err)
			}
			if err != nil {
				return err
			}
			if err := cli.Print(c, r, func(w io.Writer) error { return printReport(w, r) }); err != nil {
				return err
			}
			return verifyOutcome(r, key != nil)
		},
	})
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; checks that the key alone decrypts and authenticates the snapshot")
	addAllowUnauthenticatedFlag(c, &allowUnauthenticated)
	c.Flags().BoolVar(&skip, "skip-hash-check", false, "accept a snapshot whose checksum is missing or wrong")
	return c
}

// verifyOutcome returns an error unless the report shows a snapshot that is fully usable.
func verifyOutcome(r snapshot.Report, withKey bool) error {
	switch {
	case withKey && !r.Document.Found:
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the snapshot has no sealed document for the recovery key to decrypt"))
	case withKey && !r.Document.Opened:
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("cannot decrypt the sealed document: %s", r.Document.Error))
	case r.Unreadable > 0 && r.Document.Found && !r.Document.Opened:
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("%d objects cannot be read with the keys of this host: add --recovery-key FILE to check them with the keys in the snapshot", r.Unreadable))
	case r.Unreadable > 0 && (!withKey || r.Lost > 0): // a restore with the recovery key also has the sealed encryption keys
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("%d objects cannot be read with the keys of this host, and %d of them not with the keys in the sealed document either: %s", r.Unreadable, r.Lost, r.Because))
	case r.Document.Error != "":
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the sealed document is not verified: %s", r.Document.Error))
	}
	return nil
}

func printReport(w io.Writer, r snapshot.Report) error {
	if err := printInfo(w, r.Info); err != nil {
		return err
	}
	t := cli.NewTable(w)
	encrypted := cli.Plural(int(r.Encrypted), "object")
	if r.Encrypted > 0 {
		encrypted += fmt.Sprintf("; %d unreadable with this host's keys, %d also with the keys in the snapshot", r.Unreadable, r.Lost)
	}
	fmt.Fprintf(t, "encrypted at rest\t%s\n", encrypted)
	fmt.Fprintf(t, "sealed document\t%s\n", describeSealedDocument(r.Document))
	for _, k := range r.Document.Recovery {
		fmt.Fprintf(t, "opened by\t%s\n", k)
	}
	fmt.Fprintln(t, "\nOBJECTS\tNUMBER")
	for _, k := range slices.Sorted(maps.Keys(r.Kinds)) {
		fmt.Fprintf(t, "%s\t%d\n", k, r.Kinds[k])
	}
	return t.Flush()
}

// describeSealedDocument summarizes a snapshot's sealed document, which holds the CAs and encryption keys in encrypted
// form.
func describeSealedDocument(d snapshot.Document) string {
	switch {
	case !d.Found:
		return "none: to restore on new hosts, a copy of /var/lib/controld/pki is needed"
	case !d.Opened:
		return "not opened: " + d.Error
	}
	what := []string{cli.Plural(d.Authorities, "CA generation")}
	if d.Encryption {
		what = append(what, "the encryption-at-rest keys")
	}
	if len(d.Recovery) == 0 {
		what = append(what, "no recovery key opens it")
	}
	if d.Error != "" {
		what = append(what, d.Error)
	}
	return strings.Join(what, ", ")
}
