package inspect

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// ReportCommand returns the command report.
func (p Program) ReportCommand() *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "report [FILE]",
		Short: "Write an HTML report of the cluster's health and history",
		Long: `Write one HTML page with the warnings, the peers and nodes, and a timeline of the
last days with charts. The page needs no network and no server. Secrets are
redacted from it.

FILE defaults to tripod-report-TIME.html in the current directory, and - means
standard output. An existing file is replaced only if its name ends in .html.

The exit code is 0 if the page was written, whatever it shows.` + p.ReportHelp,
		Example: p.examples(`  PROGRAM report
  PROGRAM report /mnt/usb/site.html`),
		ValidArgsFunction: cli.Files,
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path := "tripod-report-" + time.Now().UTC().Format("20060102T150405Z") + ".html"
			if len(args) == 1 {
				path = args[0]
			}
			if path == "-" && cli.JSON(c) {
				return errors.New("-o json describes the written file: give a file name instead of -")
			}
			if err := checkReportPath(path); err != nil {
				return err
			}
			page, err := p.Source.Report(c.Context())
			if err != nil {
				return err
			}
			if path == "-" {
				_, err := c.OutOrStdout().Write(page)
				return err
			}
			if err := atomicfile.Write(path, bytes.NewReader(page), 0o600); err != nil {
				return fmt.Errorf("write the report: %w", err)
			}
			return cli.Print(c, map[string]string{"path": path}, cli.Text("wrote %s (%d KiB); open it in a web browser\n", path, len(page)>>10))
		},
	})
}

// checkReportPath refuses a path before any host is contacted.
func checkReportPath(path string) error {
	switch info, err := os.Lstat(path); {
	case path == "-":
	case path == "":
		return errors.New("the file name is empty: give a name, or omit it for the default")
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			return fmt.Errorf("cannot write %s: %w", path, err)
		}
	case err != nil:
		return fmt.Errorf("cannot write the report: %w", err)
	case !info.Mode().IsRegular() || filepath.Ext(path) != ".html":
		return fmt.Errorf("%s exists and is not an HTML file: give another file name, or - for standard output", path)
	}
	return nil
}
