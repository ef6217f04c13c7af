package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// verification is the output of `controld backup verify`.
type verification struct {
	sitebackup.Run
	TestRestores []sitebackup.TestRestore `json:"testRestores"`
}

// printVerification prints the result of a run that has succeeded.
func printVerification(c *cobra.Command, run sitebackup.Run) error {
	problems := backupRunProblems("verification", run)
	status, err := hostapi.Call(c.Context(), admin, sitebackup.StatusRoute, hostapi.None{})
	if err != nil {
		return errors.Join(problems, fmt.Errorf("read the results of the test restores: %w: see `controld backup status`", err))
	}
	result := verification{Run: run, TestRestores: []sitebackup.TestRestore{}}
	for _, test := range status.TestRestores {
		if test.Run == run.ID {
			result.TestRestores = append(result.TestRestores, test)
		}
	}
	if problems != nil {
		return errors.Join(cli.Print(c, result, nil), problems)
	}
	return cli.Print(c, result, cli.Text("The verification found no damage.\n%s", describeTestRestores(result.TestRestores)))
}

func describeTestRestores(tests []sitebackup.TestRestore) string {
	if len(tests) == 0 {
		return "No restore was tested, because no existing PVC has data in the verified sets, or the leader runs an earlier release.\n"
	}
	var text strings.Builder
	for _, test := range tests {
		text.WriteString(health.Printable(test.String()) + ".\n")
	}
	if !slices.ContainsFunc(tests, func(test sitebackup.TestRestore) bool { return test.Result == sitebackup.TestPassed }) {
		text.WriteString("No restore was tested.\n")
	}
	return text.String()
}
