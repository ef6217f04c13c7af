package doctor

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
)

// These limits keep a report readable when a fault affects thousands of nodes.
const (
	maxWarningsPerCode = 20
	maxWarnings        = 500
	maxSkipsPerCheck   = 10
	maxHostsPerSkip    = 5
)

// Report is the outcome of a run, and the JSON output of `controld doctor`.
type Report struct {
	Peers    int              `json:"peers"`
	Nodes    int              `json:"nodes"`
	Findings []health.Warning `json:"findings"`
	// Notes are the warnings of severity info, which do not change the exit code.
	Notes []health.Warning `json:"notes,omitempty"`
	// Omitted counts the findings and notes that exceed the limits of a report.
	Omitted map[health.Code]int `json:"omitted,omitempty"`
	Checks  []CheckSummary      `json:"checks"`
}

// CheckSummary counts the results of one check.
type CheckSummary struct {
	Name    health.Check `json:"name"`
	Passed  int          `json:"passed"`
	Failed  int          `json:"failed"`
	Skipped int          `json:"skipped"`
	Skips   []Skip       `json:"skips,omitempty"`
}

// Skip is one reason for which a check did not run.
type Skip struct {
	Reason string `json:"reason"`
	// Hosts names the first few hosts, and MoreHosts counts the rest.
	Hosts     []string `json:"hosts,omitempty"`
	MoreHosts int      `json:"moreHosts,omitempty"`
}

// Summarize builds a report. A problem that several hosts report is listed once, in the words of the first.
func Summarize(results []health.Result) Report {
	report := Report{Findings: []health.Warning{}, Omitted: map[health.Code]int{}}
	summaries := map[health.Check]*CheckSummary{}
	checks := health.PhaseDoctor.Checks()
	report.Checks = make([]CheckSummary, len(checks))
	for i, check := range checks {
		report.Checks[i].Name, summaries[check] = check, &report.Checks[i]
	}
	var warnings []health.Warning
	for _, result := range withoutDuplicates(results) {
		if summary := summaries[health.Check(result.Check)]; summary != nil { // A later release may have more checks.
			summary.add(result)
		}
		if result.Warning != nil {
			warnings = append(warnings, *result.Warning)
		}
	}
	health.Sort(warnings)
	perCode := map[health.Code]int{}
	for _, w := range warnings {
		switch perCode[w.Code]++; {
		case perCode[w.Code] > maxWarningsPerCode, len(report.Findings)+len(report.Notes) >= maxWarnings:
			report.Omitted[w.Code]++
		case w.Severity == health.SeverityInfo:
			report.Notes = append(report.Notes, w)
		default:
			report.Findings = append(report.Findings, w)
		}
	}
	return report
}

// AddFinding adds a problem to a finished report.
func (r *Report) AddFinding(check health.Check, w health.Warning) {
	r.Findings = append(r.Findings, w)
	health.Sort(r.Findings)
	if i := slices.IndexFunc(r.Checks, func(s CheckSummary) bool { return s.Name == check }); i >= 0 {
		r.Checks[i].Failed++
	}
}

func withoutDuplicates(results []health.Result) (unique []health.Result) {
	firstReporter := map[health.Warning]string{}
	seen := map[health.Warning]bool{}
	for _, result := range results {
		if w := result.Warning; w != nil {
			key, message := health.Warning{Code: w.Code, Host: w.Host, Subject: w.Subject}, w.Message
			if w.Code == health.QuorumLost { // Every daemon notices it.
				key.Host, message = "", ""
			}
			if reporter, known := firstReporter[key]; known && reporter != result.Reporter {
				continue
			}
			firstReporter[key] = result.Reporter
			if key.Message = message; seen[key] { // Both daemons of a host check its links.
				continue
			}
			seen[key] = true
		}
		unique = append(unique, result)
	}
	return unique
}

func (s *CheckSummary) add(result health.Result) {
	switch {
	case result.Status == health.StatusSkipped:
		s.Skipped++
		s.addSkip(result.Message, result.Reporter)
	case result.Warning == nil:
		s.Passed++
	case result.Warning.Severity != health.SeverityInfo:
		s.Failed++
	}
}

func (s *CheckSummary) addSkip(reason, host string) {
	i := slices.IndexFunc(s.Skips, func(skip Skip) bool { return skip.Reason == reason })
	if i < 0 {
		switch i = len(s.Skips); i {
		case maxSkipsPerCheck:
			return
		case maxSkipsPerCheck - 1:
			reason, host = "there are further reasons, which are not listed", ""
		}
		s.Skips = append(s.Skips, Skip{Reason: reason})
	}
	switch skip := &s.Skips[i]; {
	case host == "" || slices.Contains(skip.Hosts, host):
	case len(skip.Hosts) < maxHostsPerSkip:
		skip.Hosts = append(skip.Hosts, host)
	default:
		skip.MoreHosts++
	}
}
