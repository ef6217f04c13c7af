// Package inspect has the read-only commands that controld and `kubectl tripod` share.
package inspect

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/whatif/report"
)

// Source answers the commands, through the admin socket or the API port.
type Source interface {
	Status(context.Context) (peer.Status, error)
	Why(context.Context, peer.WhyQuery) (peer.Why, error)
	Whatif(context.Context, report.Query) (report.Report, error)
	HostLossWarnings(context.Context) (report.Warnings, error)
	Report(context.Context) (html []byte, err error)
	DefaultNamespace() (string, error)
}

// Program describes a program that offers the commands.
type Program struct {
	Name   string
	Source Source
	// These are the parts of the help that differ between the programs.
	StatusHelp, WhyHelp, ReportHelp string
}

func (p Program) examples(text string) string { return strings.ReplaceAll(text, "PROGRAM", p.Name) }

// CompleteNodes completes the names of the nodes.
func CompleteNodes(source Source) cobra.CompletionFunc {
	list := func(ctx context.Context) ([]peer.NodeStatus, error) {
		status, err := source.Status(ctx)
		return status.Nodes, err
	}
	return cli.Names(list, func(n peer.NodeStatus) string { return n.Name })
}
