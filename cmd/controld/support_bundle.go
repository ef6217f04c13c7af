package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	consolepeer "github.com/tripod-cluster/tripod/features/console/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/export"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

func supportBundleCommand(f *flags) *cobra.Command {
	options := supportbundle.Options{Version: version}
	var maxSize string
	c := cli.Exporting(&cobra.Command{
		Use:   "support-bundle FILE",
		Short: "Collect diagnostics from all hosts into one archive",
		Long: `Write a .tar.gz archive with the status, configuration, journals and kernel
rules of all hosts, summaries of the cluster's objects, and the HTML report.
Secrets, keys, tokens and environment values are left out. The file index.txt
in the archive lists everything that is missing or truncated.

Run this command as root on any peer. It works without a quorum, with hosts
down, and while controld is stopped. FILE must not exist.

The exit code is 2 if the archive was written, but lacks a host, objects, the
report or the journals.`,
		Example: `  controld support-bundle /var/tmp/site.tar.gz
  controld support-bundle --node worker7 --max-size 50Mi worker7.tar.gz`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			options.MaxBytes, options.Progress = peer.Size(maxSize).Bytes(), c.ErrOrStderr()
			switch {
			case options.MaxBytes < supportbundle.MinBytes:
				return fmt.Errorf("--max-size %q is not a size of at least 1Mi, such as 50Mi or 2Gi", maxSize)
			case options.Timeout <= 0:
				return errors.New("--timeout must be a positive duration, such as 5m")
			case args[0] == "" || args[0] == "-":
				return errors.New("FILE must be the name of a new file, such as site.tar.gz")
			case os.Geteuid() != 0:
				return errors.New("only root can read the journals and this peer's keys: run this as root")
			}
			cfg, err := f.load()
			if err != nil { // This error may be what the bundle is needed for.
				fmt.Fprintf(c.ErrOrStderr(), "Warning: using only the readable settings of the configuration: %v\n", err)
			}
			return runSupportBundle(c.Context(), c.OutOrStdout(), cfg, args[0], options)
		},
	})
	c.Flags().StringVar(&maxSize, "max-size", "1Gi", "largest size of the archive before compression")
	c.Flags().DurationVar(&options.Timeout, "timeout", 15*time.Minute, "stop collecting after this time, and write what was collected")
	c.Flags().StringSliceVar(&options.Nodes, "node", nil, "collect host files only from these nodes and the peers")
	c.Flags().BoolVar(&options.AllowPartialRedaction, "allow-partial-redaction", false, "include journals, Events and the report even if the Secrets cannot be read")
	cli.CompleteFlag(c, "node", completeNodes)
	return c
}

func runSupportBundle(ctx context.Context, out io.Writer, cfg peer.Config, path string, options supportbundle.Options) error {
	ctx, stop := cancelOnHangup(ctx) // A lost SSH session must not leave a temporary file behind.
	defer stop()
	var result supportbundle.Result
	err := createPrivateFile(path, func(w io.Writer) (err error) {
		result, err = export.WriteSupportBundle(ctx, cfg, w, options, consolepeer.BundleReport(cfg, options.Version))
		return err
	})
	if err != nil {
		return fmt.Errorf("no support bundle was written: %w", err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "Wrote %s (%d KiB) with files from %d of %d hosts.\nItems listed in its index.txt: %s.\n",
		path, (info.Size()+1023)/1024, result.Hosts-result.MissingHosts, result.Hosts, result.Totals)
	if err != nil {
		return err
	}
	if !result.Complete {
		return cli.Exit(cli.ExitDegraded, errors.New("the archive is usable, but incomplete: its index.txt says what is missing, and why"))
	}
	return nil
}

// createPrivateFile creates a new file with mode 0600, which appears only when it is complete. It checks the path before
// it calls write, which can take minutes.
func createPrivateFile(path string, write func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists: remove it, or choose another name", path)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	temporary, err := os.CreateTemp(filepath.Dir(path), ".support-bundle-*")
	if err != nil {
		return fmt.Errorf("create a file in %s: %w", filepath.Dir(path), errors.Unwrap(err))
	}
	defer os.Remove(temporary.Name()) // This does nothing after the rename.
	if err := errors.Join(write(temporary), temporary.Sync(), temporary.Close()); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("there is no space left for %s: choose another disk, or lower --max-size", path)
		}
		return err
	}
	return atomicfile.Rename(temporary.Name(), path)
}
