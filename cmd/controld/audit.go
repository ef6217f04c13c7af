package main

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

// auditListLimit is how many hosts or items of evidence the text output shows for one finding.
const auditListLimit = 10

var auditLabels = map[securityapi.AuditStatus]string{securityapi.AuditPass: "PASS", securityapi.AuditFail: "FAIL", securityapi.AuditManual: "MANUAL", securityapi.AuditNotApplicable: "N/A"}

func auditCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "audit",
		Short:   "Check the cluster against a security benchmark",
		Long:    "Check the running cluster and its hosts against a security benchmark.",
		Example: "  controld audit cis",
	}
	c.AddCommand(auditCISCommand())
	return c
}

func auditCISCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "cis",
		Short: "Evaluate the CIS Kubernetes Benchmark",
		Long: "Evaluate each control of the CIS Kubernetes Benchmark 1.12 against the running\n" +
			"cluster and all of its peers and nodes. A control passes, fails, is not\n" +
			"applicable, or is marked MANUAL, with evidence for you to judge. A host that\n" +
			"does not answer fails its controls. The audit changes nothing.\n\n" +
			"Run this command on any peer. The exit code is 2 if a control fails that the\n" +
			"benchmark classifies as automated.",
		Example: `  controld audit cis
  controld audit cis -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			report, err := securityapi.NewClient(admin).AuditCIS(c.Context())
			if err != nil {
				return err
			}
			return writeAuditReport(c, report)
		},
	})
	return c
}

// writeAuditReport prints the report, and returns an error with the exit code if an automated control has failed.
func writeAuditReport(c *cobra.Command, report securityapi.AuditReport) error {
	err := cli.Print(c, report, cli.Text("%s", formatAuditReport(report)))
	var failed []string
	for _, control := range report.Controls {
		if control.Automated && control.Status == securityapi.AuditFail {
			failed = append(failed, control.ID)
		}
	}
	if err != nil || len(failed) == 0 {
		return err
	}
	return cli.Exit(cli.ExitDegraded, fmt.Errorf("automated controls failed: %s", strings.Join(shortenAuditList(failed), ", ")))
}

func formatAuditReport(report securityapi.AuditReport) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s\n\n", report.Benchmark, report.Time.Format("2006-01-02 15:04:05 MST"))
	for _, control := range report.Controls {
		formatAuditControl(&b, control)
	}
	b.WriteString("\n")
	for _, host := range report.Hosts {
		if host.Error != "" {
			fmt.Fprintf(&b, "The %s %s could not be inspected: %q\n", host.Role, host.Name, host.Error)
		}
	}
	s := report.Summary
	fmt.Fprintf(&b, "%d passed, %d failed (%d automated), %d to review manually, %d not applicable\n", s.Pass, s.Fail, s.AutomatedFail, s.Manual, s.NotApplicable)
	return b.String()
}

func formatAuditControl(b *strings.Builder, control securityapi.AuditControl) {
	const indent = 16
	// Nodes and webhooks supply parts of the text, so control characters must not reach the terminal.
	detail := func(prefix, text string) {
		text = strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
		for _, line := range cli.Wrap(text, cli.ScreenWidth-indent-len(prefix)) {
			fmt.Fprintf(b, "%*s%s%s\n", indent, "", prefix, line)
			prefix = strings.Repeat(" ", len(prefix))
		}
	}
	title := control.Title
	if control.Automated {
		title += " (automated)"
	}
	fmt.Fprintf(b, "%-8s%-8s%s\n", auditLabels[control.Status], control.ID, title)
	for _, finding := range control.Findings {
		needsAction := finding.Status == securityapi.AuditFail || finding.Status == securityapi.AuditManual
		if !needsAction && finding.Status != control.Status {
			continue
		}
		text := finding.Reason
		if len(finding.Hosts) > 0 {
			text = strings.Join(shortenAuditList(finding.Hosts), ", ") + ": " + text
		}
		detail("", text)
		if needsAction {
			for _, item := range shortenAuditList(finding.Evidence) {
				detail("- ", item)
			}
		}
	}
	if control.Fix != "" {
		detail("Fix: ", control.Fix)
	}
}

func shortenAuditList(items []string) []string {
	if len(items) <= auditListLimit {
		return items
	}
	return append(slices.Clone(items[:auditListLimit]), "and more (see -o json)")
}
