// Package kubectlplugin implements `kubectl tripod`.
package kubectlplugin

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
)

const programName = "kubectl tripod"

// Arguments returns the plugin's arguments if a command line is for the plugin. Another vendor's kubectl runs this
// program through a link named kubectl-tripod. Every kubectl gets completions through the link kubectl_complete-tripod.
func Arguments(argv []string) ([]string, bool) {
	switch {
	case strings.TrimSuffix(filepath.Base(argv[0]), ".exe") == "kubectl-tripod":
		return argv[1:], true
	case len(argv) > 1 && argv[1] == "tripod":
		return argv[2:], true
	case filepath.Base(argv[0]) == "kubectl_complete-tripod":
		return append([]string{cobra.ShellCompRequestCmd}, argv[1:]...), true
	}
	return nil, false
}

// Run runs the plugin and returns its exit code.
func Run(args []string) int {
	c := root()
	c.SetArgs(args)
	if err := c.Execute(); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", programName, err)
		return cli.ExitCode(err)
	}
	return 0
}

func root() *cobra.Command {
	c := &cobra.Command{
		Use:   "kubectl-tripod",
		Short: "Log in to a Tripod cluster, and inspect it through its API server",
		Long: "Log in, search the audit logs, and run the read-only commands of controld with a\n" +
			"kubeconfig. Those need the ClusterRole " + inspectapi.ViewerRole + ". If the API is\n" +
			"down, run controld on a peer.",
		Example:           "  kubectl tripod status\n  kubectl tripod why pod web -n shop",
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	rules, overrides := clientcmd.NewDefaultClientConfigLoadingRules(), &clientcmd.ConfigOverrides{}
	c.PersistentFlags().StringVar(&rules.ExplicitPath, "kubeconfig", "", "Path to the kubeconfig file")
	flagNames := clientcmd.RecommendedConfigOverrideFlags("")
	flagNames.ClusterOverrideFlags.APIServer.ShortName = "s"
	clientcmd.BindOverrideFlags(overrides, c.PersistentFlags(), flagNames)
	source := apiSource{clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)}
	views := inspect.Program{
		Name:   programName,
		Source: source,
		WhyHelp: "NAMESPACE defaults to --namespace, or to that of the context.\n\n" +
			"Without the ClusterRole " + inspectapi.ViewerRole + ", you can ask about a namespaced\n" +
			"object that you may get. The answer omits what could describe other namespaces.",
	}
	cli.AddGroup(c, "Log in", loginCommand(source))
	cli.AddGroup(c, "Inspect", views.StatusCommand(), views.WhyCommand(), logsCommand(source), views.WhatifCommand(), views.ReportCommand(), auditCommand(source))
	c.AddCommand(cli.ManPageCommand(programName, 1))
	cli.Finish(c)
	c.Annotations[cobra.CommandDisplayNameAnnotation] = programName
	return c
}
