package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const backupPathHelp = "PATH starts at the root of the volume, not at its mount point in the pod.\n" + backupSetHelp

// savedVolume holds the flags that select a volume of a set.
type savedVolume struct{ namespace, pvc string }

func (v *savedVolume) addFlags(c *cobra.Command) {
	c.Flags().StringVarP(&v.namespace, "namespace", "n", "", "namespace of the PVC")
	c.Flags().StringVar(&v.pvc, "pvc", "", "name of the PVC")
}

// query takes the arguments SET and, optionally, PATH.
func (v *savedVolume) query(args []string) (sitebackup.FileQuery, error) {
	query := sitebackup.FileQuery{Set: args[0], Namespace: v.namespace, PVC: v.pvc, Path: "/"}
	if v.namespace == "" || v.pvc == "" {
		return query, errors.New("--namespace and --pvc are required: `controld backup list SET` shows the PVCs of a set")
	}
	if len(args) > 1 {
		query.Path = path.Clean("/" + args[1])
	}
	return query, nil
}

func backupLsCommand() *cobra.Command {
	var volume savedVolume
	c := cli.Reporting(&cobra.Command{
		Use:   "ls SET [PATH]",
		Short: "List the files of a volume in a backup set",
		Long: "List a directory of a saved volume. Unusual names are printed in quotes, with\n" +
			"escapes. A raw block volume has the one file volume.img.\n\n" + backupPathHelp,
		Example: `  controld backup ls latest -n shop --pvc data
  controld backup ls latest /reports -n shop --pvc data`,
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: completeBackupSets,
		RunE: func(c *cobra.Command, args []string) error {
			query, err := volume.query(args)
			if err != nil {
				return err
			}
			lines, err := sitebackup.OpenStream(c.Context(), admin, sitebackup.FilesRoute, query)
			if err != nil {
				return err
			}
			defer lines.Close()
			files, err := decodeBackupFiles(lines)
			if err != nil {
				return err
			}
			return cli.Print(c, sitebackup.FileList{Files: files}, func(w io.Writer) error { return printBackupFiles(w, files) })
		},
	})
	volume.addFlags(c)
	return c
}

func decodeBackupFiles(lines io.Reader) ([]sitebackup.File, error) {
	files := []sitebackup.File{}
	for decoder := json.NewDecoder(lines); ; {
		var file sitebackup.File
		if err := decoder.Decode(&file); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	slices.SortFunc(files, func(a, b sitebackup.File) int { return cmp.Compare(a.ExactName(), b.ExactName()) })
	return files, nil
}

func printBackupFiles(w io.Writer, files []sitebackup.File) error {
	t := cli.NewTable(w, "TYPE", "MODE", "OWNER", "BYTES", "MODIFIED", "NAME")
	for _, f := range files {
		name := quoteIfUnusual(f.ExactName())
		if f.LinkTarget != "" {
			name += " -> " + quoteIfUnusual(f.LinkTarget)
		}
		printBackupRow(t, f.Type, f.Mode, fmt.Sprintf("%d:%d", f.UID, f.GID), strconv.FormatInt(f.Bytes, 10), f.Modified.Format(time.RFC3339), name)
	}
	return t.Flush()
}

func quoteIfUnusual(name string) string {
	if quoted := strconv.Quote(name); quoted != `"`+name+`"` {
		return quoted
	}
	return name
}

func backupGetCommand() *cobra.Command {
	var volume savedVolume
	var target string
	var overwrite bool
	c := cli.Exporting(&cobra.Command{
		Use:   "get SET PATH",
		Short: "Copy one file of a volume from a backup set",
		Long: "Copy a regular file of a saved volume to this host. The copy has mode 0600, and\n" +
			"appears only when it is complete. Holes become zeros. The command follows no\n" +
			"symbolic link in the volume, and replaces a file only with --overwrite.\n\n" + backupPathHelp,
		Example: `  controld backup get latest /reports/2026.csv -n shop --pvc data
  controld backup get latest /app.conf -n shop --pvc data -o -`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: completeBackupSets,
		RunE: func(c *cobra.Command, args []string) error {
			query, err := volume.query(args)
			if err != nil {
				return err
			}
			if query.Path == "/" {
				return errors.New("PATH is the root of the volume: name a file that `controld backup ls` shows")
			}
			if target == "-" {
				return explainCutOff(sitebackup.CopyStream(c.Context(), admin, sitebackup.FileRoute, query, c.OutOrStdout()))
			}
			return saveBackupFile(c, query, cmp.Or(target, "."), overwrite)
		},
	})
	volume.addFlags(c)
	cli.AddOutputFileFlag(c, &target, "file or directory to write to, or - for standard output (default: the current directory)")
	c.Flags().BoolVar(&overwrite, "overwrite", false, "replace an existing file")
	return c
}

// explainCutOff adds the likely cause, which a peer cannot send to a client that has stopped reading.
func explainCutOff(err error) error {
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	return fmt.Errorf("the output is incomplete (%w): controld has stopped, or the output was not read for %.0f minutes: write it to a file with -o FILE",
		err, sitebackup.StreamStallTimeout.Minutes())
}

// saveBackupFile takes the name of the copy only from the command line, never from the volume.
func saveBackupFile(c *cobra.Command, query sitebackup.FileQuery, target string, overwrite bool) error {
	if info, err := os.Stat(target); err == nil && info.IsDir() {
		target = strings.TrimSuffix(target, "/") + "/" + path.Base(query.Path)
	}
	switch info, err := os.Lstat(target); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s exists and is not a regular file: choose another name with -o, or use -o - for standard output", quoteIfUnusual(target))
	case !overwrite:
		return fmt.Errorf("%s exists: choose another name with -o, or add --overwrite", quoteIfUnusual(target))
	}
	stream, err := sitebackup.OpenStream(c.Context(), admin, sitebackup.FileRoute, query)
	if err != nil {
		return err
	}
	defer stream.Close()
	content := bufio.NewReader(stream)
	if _, err := content.Peek(1); err != nil && !errors.Is(err, io.EOF) { // A wrong path is no failure to write.
		return err
	}
	write := atomicfile.Create
	if overwrite {
		write = atomicfile.Write
	}
	if err := write(target, content, 0o600); err != nil {
		return err
	}
	c.PrintErrf("Wrote %s.\n", quoteIfUnusual(target))
	return nil
}
