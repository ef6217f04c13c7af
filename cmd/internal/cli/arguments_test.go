package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestFinish_RejectsUnknownArguments(t *testing.T) {
	for line, want := range map[string]string{
		"snapshot save /mnt/x.db": "",
		"snapshot":                "",
		"snapshot --help":         "",
		"snapshot sav /mnt/x.db":  `unknown command "sav" for "controld snapshot" (known: save)`,
		"snapshot save":           "Usage: controld snapshot save FILE [flags]; more: controld snapshot save --help",
		"snapshot save --fil x":   "unknown flag: --fil. Usage: controld snapshot save FILE",
		"snapshots":               "unknown command",
	} {
		saved := false
		root := &cobra.Command{Use: "controld", SilenceErrors: true, SilenceUsage: true}
		group := &cobra.Command{Use: "snapshot"}
		save := &cobra.Command{Use: "save FILE", Args: cobra.ExactArgs(1), RunE: func(*cobra.Command, []string) error { saved = true; return nil }}
		save.Flags().Bool("quiet", false, "")
		group.AddCommand(save)
		root.AddCommand(group)
		Finish(root)
		root.SetOut(io.Discard)
		root.SetErr(io.Discard)
		root.SetArgs(strings.Fields(line))
		err := root.Execute()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
		if saved != (line == "snapshot save /mnt/x.db") {
			t.Errorf("%s: got saved=%t, want %t", line, saved, !saved)
		}
	}
}
