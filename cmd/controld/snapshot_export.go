package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

func snapshotExportCommand(f *flags) *cobra.Command {
	var keyFile string
	var allowUnauthenticated bool
	c := cli.Changing(&cobra.Command{
		Use:   "export SNAPSHOT FILE",
		Short: "Decrypt a snapshot into etcd's format",
		Long: "Write a snapshot to FILE as a plain etcd database, for etcdutl, for another\n" +
			"cluster, or for an earlier release of controld. FILE is neither encrypted nor\n" +
			"authenticated, so delete it after use.\n\n" +
			whichSnapshot,
		Example:           "  controld snapshot export /mnt/backup/cluster.db /root/etcd.db",
		ValidArgsFunction: f.completeSnapshots,
		Args:              cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			target := args[1]
			if target == "" {
				return errors.New("FILE is empty: name the file to write")
			}
			if _, err := os.Lstat(target); err == nil {
				return fmt.Errorf("%s exists already: choose another name", target)
			}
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
			keys := snapshotKeys(c, cfg, key, allowUnauthenticated)
			sum, err := etcddb.Verify(path, keys.Unwrap)
			if err != nil {
				return err
			}
			content, err := keys.Decrypted(path)
			if err != nil {
				return err
			}
			defer content.Close()
			if err := atomicfile.Write(target, content, 0o600); err != nil {
				return err
			}
			result := struct {
				Path   string `json:"path"`
				Bytes  int64  `json:"bytes"`
				SHA256 string `json:"sha256"`
			}{target, content.Size, sum}
			return cli.Print(c, result, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s: %d bytes, not encrypted\n", target, content.Size)
				return err
			})
		},
	})
	c.Flags().StringVar(&keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; needed on a host that is not a peer")
	addAllowUnauthenticatedFlag(c, &allowUnauthenticated)
	cli.AddOutputFlag(c)
	return c
}
