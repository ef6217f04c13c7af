package securityapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	AuditCISRoute = hostapi.Define[hostapi.None, AuditReport](hostapi.Spec{
		Method: "GET", Path: AuditCISPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
)

// AuditCISPath is the route of the admin socket that runs the CIS audit.
const AuditCISPath = "/v1/audit/cis"

// AuditStatus is the result of a benchmark control.
type AuditStatus string

// The results of a control.
const (
	AuditPass          AuditStatus = "pass"
	AuditFail          AuditStatus = "fail"   // also used if a host could not be inspected
	AuditManual        AuditStatus = "manual" // a person must judge the evidence
	AuditNotApplicable AuditStatus = "not-applicable"
)

// AuditReport is what `controld audit cis -o json` prints.
type AuditReport struct {
	Benchmark string         `json:"benchmark"`
	Time      time.Time      `json:"time"`
	Hosts     []AuditHost    `json:"hosts"`
	Controls  []AuditControl `json:"controls"`
	Summary   AuditSummary   `json:"summary"`
}

// AuditHost is a peer or node that the audit covers.
type AuditHost struct {
	Name string `json:"name"`
	Role string `json:"role"` // "peer" or "node"
	// Error is set if the host could not be inspected.
	Error string `json:"error,omitempty"`
}

// AuditControl is the result of one control for the whole cluster.
type AuditControl struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	// Automated is the benchmark's classification. Only automated controls affect the exit code.
	Automated bool `json:"automated"`
	// Status and Reason are those of the worst finding.
	Status AuditStatus `json:"status"`
	Reason string      `json:"reason"`
	// Fix is set if Status is AuditFail or AuditManual.
	Fix string `json:"fix,omitempty"`
	// Findings has one entry for each distinct observation, the worst first.
	Findings []AuditFinding `json:"findings"`
}

// AuditFinding is an observation that some hosts share. Hosts is empty if it concerns the cluster as a whole.
type AuditFinding struct {
	Status   AuditStatus `json:"status"`
	Reason   string      `json:"reason"`
	Hosts    []string    `json:"hosts,omitempty"`
	Evidence []string    `json:"evidence,omitempty"`
}

// AuditSummary counts controls by status. AutomatedFail counts the failed controls that are automated.
type AuditSummary struct {
	Pass          int `json:"pass"`
	Fail          int `json:"fail"`
	Manual        int `json:"manual"`
	NotApplicable int `json:"notApplicable"`
	AutomatedFail int `json:"automatedFail"`
}

// AuditCIS evaluates the CIS Kubernetes Benchmark against the cluster and all of its hosts.
func (c Client) AuditCIS(ctx context.Context) (AuditReport, error) {
	return hostapi.Call(ctx, c.admin, AuditCISRoute, hostapi.None{})
}
