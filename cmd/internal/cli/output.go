package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

const (
	formatsAnnotation = "tripod.dev/formats"
	fileAnnotation    = "tripod.dev/file"
)

// AddOutputFlag adds -o, which accepts json and the given formats. Its value is validated before the command runs.
func AddOutputFlag(c *cobra.Command, otherFormats ...string) {
	formats := append([]string{"json"}, otherFormats...)
	c.Flags().StringP("output", "o", "", "output format: "+strings.Join(formats, ", ")+" (default: text)")
	c.Flag("output").Annotations = map[string][]string{formatsAnnotation: formats}
	CompleteFlag(c, "output", Values(formats...))
}

// AddOutputFileFlag adds -o as the name of a file. It refuses the name of a format, so that `-o json` does not leave
// credentials in an unexpected file.
func AddOutputFileFlag(c *cobra.Command, path *string, usage string) {
	c.Flags().StringVarP(path, "output", "o", "", usage)
	c.Flag("output").Annotations = map[string][]string{fileAnnotation: {"json", "yaml", "text", "wide"}}
}

// AddJSONFlag adds --json, a released spelling of -o json.
func AddJSONFlag(c *cobra.Command) {
	c.Flags().Bool("json", false, "the same as -o json")
	c.Flag("json").Hidden = true
}

func validateOutput(c *cobra.Command) error {
	value := Format(c)
	if value == "" {
		return nil
	}
	annotations := c.Flag("output").Annotations
	if formats := annotations[formatsAnnotation]; formats != nil && !slices.Contains(formats, value) {
		return fmt.Errorf("-o %s is not known: use -o %s", value, strings.Join(formats, " or -o "))
	}
	if slices.Contains(annotations[fileAnnotation], value) {
		return fmt.Errorf("-o names a file in this command, not a format: omit it, or use -o ./%s", value)
	}
	return nil
}

// Format returns the value of -o, which is empty for text.
func Format(c *cobra.Command) string {
	value, _ := c.Flags().GetString("output") // A command without the flag prints text.
	return value
}

// JSON reports whether the user asked for JSON.
func JSON(c *cobra.Command) bool { return Format(c) == "json" || isSet(c, "json") }

func isSet(c *cobra.Command, flag string) bool {
	value, err := c.Flags().GetBool(flag)
	return err == nil && value
}

// Print writes a command's result to standard output: value as JSON, or else what text writes. text may be nil.
func Print(c *cobra.Command, value any, text func(io.Writer) error) error {
	if JSON(c) {
		encoder := json.NewEncoder(c.OutOrStdout())
		encoder.SetIndent("", "  ")
		return encoder.Encode(value)
	}
	if text == nil {
		return nil
	}
	return text(c.OutOrStdout())
}

// Text returns the text argument of Print for a formatted string.
func Text(format string, args ...any) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := fmt.Fprintf(w, format, args...)
		return err
	}
}

// ProgressWriter returns the writer for everything but the result. With JSON, that is standard error.
func ProgressWriter(c *cobra.Command) io.Writer {
	if JSON(c) {
		return c.ErrOrStderr()
	}
	return c.OutOrStdout()
}

// VersionCommand returns the version command of a program. line is its text output.
func VersionCommand(program, version, line string) *cobra.Command {
	return Reporting(&cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  " + program + " version",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return Print(c, map[string]string{"version": version}, Text("%s\n", line))
		},
	})
}
