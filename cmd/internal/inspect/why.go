package inspect

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// WhyCommand returns the command why.
func (p Program) WhyCommand() *cobra.Command {
	var namespaceFlag string
	c := cli.Reporting(&cobra.Command{
		Use:   "why KIND [NAMESPACE/]NAME",
		Short: "Explain what an object is waiting for",
		Long: "Ask the object's controller, or the scheduler for a pod, what the object is\n" +
			"waiting for. KIND is deployment, statefulset, job, pvc, service, namespace or\n" +
			"pod. " + p.WhyHelp + "\n\n" +
			"For a deleted pod, show its deletion, failed exits and warning events.\n" +
			"With the KIND node, explain why a host is on, off or fenced.",
		Example: p.examples(`  PROGRAM why deployment shop/web
  PROGRAM why pvc/data-db-0 -n shop
  PROGRAM why namespace shop
  PROGRAM why node worker-3`),
		ValidArgsFunction: cli.Positional(cli.Values("deployment", "statefulset", "job", "pvc", "service", "namespace", "pod", "node")),
		Args:              func(c *cobra.Command, args []string) error { return cobra.ExactArgs(2)(c, splitKindAndName(args)) },
		RunE: func(c *cobra.Command, args []string) error {
			args = splitKindAndName(args)
			namespace, err := p.Source.DefaultNamespace()
			if err != nil {
				return err
			}
			namespace = cmp.Or(namespaceFlag, namespace)
			name := args[1]
			if ns, n, ok := strings.Cut(args[1], "/"); ok {
				namespace, name = ns, n
			}
			if k := strings.ToLower(args[0]); k == "ns" || strings.HasPrefix(k, "namespace") {
				namespace = ""
			}
			why, err := p.Source.Why(c.Context(), peer.WhyQuery{Kind: args[0], Namespace: namespace, Name: name})
			if err != nil {
				return err
			}
			return cli.Print(c, why, func(w io.Writer) error { return printWhy(w, why) })
		},
	})
	c.Flags().StringVarP(&namespaceFlag, "namespace", "n", "", "namespace of the object, unless its name includes one")
	return c
}

// splitKindAndName turns kubectl's form KIND/NAME into two arguments.
func splitKindAndName(args []string) []string {
	if len(args) == 1 {
		if kind, name, _ := strings.Cut(args[0], "/"); kind != "" && name != "" {
			return []string{kind, name}
		}
	}
	return args
}

func printWhy(out io.Writer, w peer.Why) error {
	if len(w.Explanation) > 0 {
		var lines []string
		for _, paragraph := range w.Explanation {
			if strings.HasPrefix(paragraph, "kubectl ") { // A command stays on one line, so that it can be copied.
				lines = append(lines, "  "+paragraph)
			} else {
				lines = append(lines, cli.Wrap(paragraph, cli.ScreenWidth)...)
			}
		}
		_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
		return err
	}
	name := w.Name
	if w.Namespace != "" {
		name = w.Namespace + "/" + name
	}
	if len(w.Waits) == 0 {
		_, err := fmt.Fprintf(out, "%s %s is not waiting for anything (%s)\n", w.Kind, name, w.By)
		return err
	}
	fmt.Fprintf(out, "%s %s is waiting, according to %s:\n\n", w.Kind, name, w.By)
	t := cli.NewTable(out)
	by := len("DECIDED BY")
	for _, wait := range w.Waits {
		by = max(by, len(wait.By))
	}
	fmt.Fprintln(t, "DECIDED BY\tWAITS FOR")
	for _, wait := range w.Waits {
		decided := wait.By
		for _, line := range cli.Wrap(wait.For, max(cli.ScreenWidth-by-2, cli.ScreenWidth/2)) {
			fmt.Fprintf(t, "%s\t%s\n", decided, line)
			decided = ""
		}
	}
	return t.Flush()
}
