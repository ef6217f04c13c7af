package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// fetchFor bounds how long another machine is asked for a list or a snapshot.
const fetchFor = 30 * time.Minute

func snapshotCommand(f *flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Save, list, verify, export and restore snapshots",
		Long: `A snapshot is a backup of all cluster objects and their history. Outside the
state directory it is encrypted and authenticated, for the peers and the recovery
key. Inside the encryption it has etcd's database format, which ` + "`export`" + ` writes
for etcdutl. controld can also restore snapshots from etcd 3.4 and later.`,
		Example: `  controld snapshot save
  controld snapshot list`,
	}
	c.AddCommand(saveCommand(f), listCommand(f), inspectCommand(f), verifyCommand(f), snapshotExportCommand(f), snapshotDiffCommand(f), restoreCommand(f))
	return c
}

func saveCommand(f *flags) *cobra.Command {
	var allowStale bool
	c := cli.Changing(&cobra.Command{
		Use:   "save [FILE]",
		Short: "Take a snapshot now",
		Long: `Save a snapshot to FILE or to the configured snapshot directory. Manual
snapshots are never deleted automatically. FILE is encrypted: only this cluster's
peers and its recovery key can read it.

The command fails if this peer cannot catch up with the cluster. Use
--allow-stale to save the peer's data anyway.`,
		Example: `  controld snapshot save
  controld snapshot save /mnt/backup/cluster.db`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 && args[0] == "" {
				return errors.New("FILE is empty: name a file, or leave it out to save into the snapshot directory")
			}
			cfg, err := f.load()
			if err != nil {
				return err
			}
			if len(args) == 1 {
				if _, err := os.Lstat(args[0]); err == nil {
					return fmt.Errorf("%s exists already: choose another name", args[0])
				}
			}
			var s peer.SavedSnapshot
			if allowStale {
				s, err = admin.SaveSnapshotAllowStale(c.Context())
			} else {
				s.File, err = admin.SaveSnapshot(c.Context())
			}
			if err != nil {
				return err
			}
			path := filepath.Join(cfg.SnapshotDirectory, s.Name)
			keys := snapshotKeys(c, cfg, "", false)
			var sum string
			if len(args) == 1 {
				if s.Bytes, sum, err = moveEncrypted(c, path, args[0], keys); err != nil {
					return fmt.Errorf("%w; the snapshot is in %s", err, path)
				}
				path = args[0]
			} else if sum, err = etcddb.Verify(path, keys.Unwrap); err != nil {
				return err
			}
			out := struct {
				Path string `json:"path"`
				peer.SavedSnapshot
				SHA256 string `json:"sha256"`
			}{path, s, sum}
			if s.Stale {
				c.PrintErrln("warning: this peer has no quorum, so the snapshot may lack recent writes; compare its revision with those of the other peers")
			}
			return cli.Print(c, out, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s: revision %d, %d bytes\n", path, s.Revision, s.Bytes)
				return err
			})
		},
	})
	cli.AddOutputFlag(c)
	c.Flags().BoolVar(&allowStale, "allow-stale", false, "without a quorum, save what this peer has, which may lack recent writes")
	return c
}

// moveEncrypted moves a snapshot out of the snapshot directory, and returns its new size and its checksum. It removes
// the original only when the copy is on disk and can be read.
func moveEncrypted(c *cobra.Command, from, to string, keys snapshot.Keys) (size int64, sum string, err error) {
	content, err := snapshot.Encrypted(from, keys.StateDir)
	if err != nil {
		return 0, "", err
	}
	defer content.Close()
	if err := atomicfile.Write(to, content, 0o600); err != nil {
		return 0, "", err
	}
	if sum, err = etcddb.Verify(to, keys.Unwrap); err != nil {
		return 0, "", err
	}
	if err := os.Remove(from); err != nil {
		return 0, "", fmt.Errorf("remove the snapshot that was moved: %w", err)
	}
	warnAboutRecoveryKey(c, to, content, keys)
	return content.Size, sum, nil
}

// warnAboutRecoveryKey says what a new host will lack to restore an encrypted snapshot.
func warnAboutRecoveryKey(c *cobra.Command, path string, content snapshot.Content, keys snapshot.Keys) {
	const advice = "run `controld recovery-key`, and save another snapshot"
	switch document, err := keys.SealedDocument(path, content); {
	case err != nil:
		c.PrintErrf("warning: cannot tell which recovery key decrypts the snapshot: %v\n", err)
	case len(document.Recovery) == 0:
		c.PrintErrln("warning: the cluster has no recovery key, so nobody can decrypt this snapshot if all peers are lost: " + advice)
	case !document.RecoveryAuthenticates():
		c.PrintErrln("warning: the recovery key is from an earlier release, so a new host can decrypt this snapshot, but not authenticate it: " + advice)
	}
}

// placed is a snapshot and where it is.
type placed struct {
	Place string `json:"place"` // "directory", "s3", "ssh"
	snapshotapi.File
}

// whose names a snapshot's cluster for a reader; own is the present one's ID, empty when
// no peer runs here.
func whose(cluster, own string) string {
	switch cluster {
	case "":
		return "unknown"
	case own:
		return cluster + " (this one)"
	}
	return cluster
}

func listCommand(f *flags) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "list",
		Short: "List local and remote snapshots",
		Long: "List the snapshots on this host and at the configured S3 and SSH destinations,\n" +
			"with the ID of the cluster that took each. A restore, a recovery and\n" +
			"`controld init` each create a new cluster ID. Automatic retention deletes only\n" +
			"snapshots of the current cluster.",
		Example: "  controld snapshot list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
			defer cancel()
			local, err := snapshot.List(cfg.SnapshotDirectory)
			if err != nil {
				return err
			}
			var owners snapshot.Owners
			owners.ResolveIn(ctx, cfg.SnapshotDirectory, local)
			all := []placed{}
			for _, s := range local {
				all = append(all, placed{snapshot.Local, s})
			}
			var failed error
			for _, d := range snapshot.Destinations(&cfg) {
				there, err := d.List(ctx)
				failed = errors.Join(failed, err)
				owners.ResolveAt(ctx, d, there)
				for _, s := range there {
					all = append(all, placed{d.Name(), s})
				}
			}
			err = cli.Print(c, all, func(w io.Writer) error {
				st, _ := admin.Status(ctx) // on the worst day nobody answers
				t := cli.NewTable(w, "SNAPSHOT", "TAKEN", "REVISION", "BYTES", "CLUSTER")
				for _, s := range all {
					name := s.Name
					if s.Place != snapshot.Local {
						name = s.Place + ":" + name
					}
					fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%s\n", name, s.Taken.Format(time.RFC3339), s.Revision, s.Bytes, whose(s.Cluster, st.ClusterID))
				}
				return t.Flush()
			})
			return errors.Join(err, failed)
		},
	})
	return c
}

// fetch makes the snapshot that an argument names available as a file.
func fetch(ctx context.Context, cfg peer.Config, ref string) (string, func(), error) {
	if ref == "" {
		return "", nil, errors.New("SNAPSHOT is empty: name a file, or a snapshot that `controld snapshot list` shows")
	}
	if _, err := os.Stat(ref); err != nil && ref == sitebackup.LatestSet {
		return "", nil, errors.New(`"latest" names only a backup set: choose a snapshot with ` + "`controld snapshot list`, or use `controld backup restore latest`")
	}
	ctx, cancel := context.WithTimeout(ctx, fetchFor)
	defer cancel()
	return snapshot.Fetch(ctx, ref, cfg.SnapshotDirectory, cfg.StateDir, snapshot.Destinations(&cfg))
}

const whichSnapshot = "SNAPSHOT is a file, or a name that `controld snapshot list` shows."

func inspectCommand(f *flags) *cobra.Command {
	var skip bool
	var keyFile string
	c := cli.Reporting(&cobra.Command{
		Use:   "inspect SNAPSHOT",
		Short: "Check a snapshot's integrity and show its metadata",
		Long: "Read the whole snapshot, check its checksum and structure, and print its\n" +
			"revision, size and origin. `controld snapshot verify` also checks that it can\n" +
			"restore the cluster.\n\n" +
			whichSnapshot,
		Example:           "  controld snapshot inspect /mnt/backup/cluster.db",
		ValidArgsFunction: f.completeSnapshots,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			key, err := enroll.ReadRecoveryKey(c.InOrStdin(), keyFile)
			if err != nil {
				return err
			}
			path, done, err := fetch(c.Context(), cfg, args[0])
			if err != nil {
				return err
			}
			defer done()
			_, info, err := etcddb.Read(path, etcddb.Options{SkipHashCheck: skip, Unwrap: snapshotKeys(c, cfg, key, true).Unwrap})
			if err != nil {
				return err
			}
			return cli.Print(c, info, func(w io.Writer) error { return printInfo(w, info) })
		},
	})
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; needed on a host that is not a peer")
	c.Flags().BoolVar(&skip, "skip-hash-check", false, "accept a snapshot whose checksum is missing or wrong")
	return c
}

func printInfo(w io.Writer, i etcddb.Info) error {
	t := cli.NewTable(w)
	row := func(key string, format string, args ...any) {
		fmt.Fprintf(t, "%s\t%s\n", key, fmt.Sprintf(format, args...))
	}
	row("revision", "%d", i.Revision)
	if i.CompactRevision > 0 {
		row("compacted at", "%d", i.CompactRevision)
	}
	row("keys", "%d, in %d versions", i.Keys, i.Versions)
	row("leases", "%d", i.Leases)
	if i.LeasesMissing > 0 {
		row("keys without their lease", "%d", i.LeasesMissing)
	}
	if i.Users > 0 || i.Roles > 0 {
		row("users, roles", "%d, %d, authentication enabled: %t", i.Users, i.Roles, i.Auth)
	}
	row("bytes", "%d", i.Bytes)
	row("sha256", "%s", i.SHA256)
	row("etcd's versions", "storage %s, cluster %s", i.StorageVer, i.ClusterVer)
	if o := i.Origin; o.Cluster != 0 {
		row("taken", "%s, of cluster %016x by controld %s", o.Taken.Format(time.RFC3339), o.Cluster, o.Program)
	}
	for _, m := range i.Origin.Members {
		row("member", "%s %016x %v", m.Name, m.ID, m.PeerURLs)
	}
	return t.Flush()
}
