package upgrade

import (
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
)

// maxResultLength limits the message of a stored result, in characters. Stopped and Notes have the whole text.
const maxResultLength = 1000

// CheckReport returns the failures and warnings of `controld upgrade --check`.
func (p Plan) CheckReport() health.Report {
	switch {
	case p.Checks != nil:
		return p.Checks
	case p.Runs() && p.Stage == Preflight:
		return health.Report{health.CheckPlan.Fail("the preflight check has not finished", "see `controld upgrade status`")}
	}
	// The check found nothing, or was interrupted.
	return append(resultsFor(health.CheckPlan.Fail, p.Stopped), resultsFor(health.CheckPlan.Warn, p.Notes)...)
}

// withResults records the results of the preflight check, of which the failures come first. A failure stops the plan.
func (p Plan) withResults(results health.Report) Plan {
	if p.Check {
		all := slices.Concat(results, resultsFor(health.CheckPlan.Warn, p.Notes))
		p.Checks = all[:min(len(all), maxListedProblems)]
		for i, result := range p.Checks {
			p.Checks[i].Message = fmt.Sprintf("%.*s", maxResultLength, result.Message)
		}
		if omitted := len(all) - len(p.Checks); omitted > 0 {
			p.Checks = append(p.Checks, health.CheckPlan.Warn(fmt.Sprintf("%d more results are not listed", omitted), ""))
		}
	}
	p.Stopped = results.With(health.StatusFailed).Strings()
	p.Notes = slices.Concat(p.Notes, results.With(health.StatusWarning).Strings())
	return p
}

// resultsFor creates a result for each message. The messages already include their fixes.
func resultsFor(create func(message, fix string) health.Result, messages []string) health.Report {
	results := health.Report{}
	for _, message := range messages {
		results = append(results, create(message, ""))
	}
	return results
}
