package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func TestWriteAuditReport_OnlyAutomatedFailuresSetExitCode(t *testing.T) {
	for _, automated := range []bool{false, true} {
		for _, asJSON := range []bool{false, true} {
			report := securityapi.AuditReport{
				Hosts: []securityapi.AuditHost{{Name: "n2", Role: "node", Error: "connection refused"}},
				Controls: []securityapi.AuditControl{{ID: "4.1.9", Automated: automated, Status: securityapi.AuditFail, Fix: "Run chmod.", Findings: []securityapi.AuditFinding{
					{Status: securityapi.AuditFail, Reason: "wrong mode", Hosts: []string{"n1"}, Evidence: []string{"noded.yaml\x1b[2J"}},
				}}},
			}
			var out strings.Builder
			c := auditCISCommand()
			c.SetOut(&out)
			if asJSON {
				if err := c.Flags().Set("output", "json"); err != nil {
					t.Fatal(err)
				}
			}
			err := writeAuditReport(c, report)
			if (err != nil) != automated || automated && exitCode(err) != cli.ExitDegraded {
				t.Errorf("automated=%t: got the error %v, want exit code 2 only for an automated control", automated, err)
			}
			if json.Valid([]byte(out.String())) != asJSON || strings.Contains(out.String(), "\x1b") {
				t.Errorf("got %q, want JSON=%t without escape characters", &out, asJSON)
			}
			for _, want := range []string{"4.1.9", "n1", "wrong mode", "noded.yaml", "Run chmod.", "connection refused"} {
				if !strings.Contains(out.String(), want) {
					t.Errorf("got %s, want it to contain %q", &out, want)
				}
			}
		}
	}
}
