package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Warning is one occurrence of a problem.
type Warning struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	// Host is the name of the affected peer or node. It is empty if the problem affects the cluster.
	Host string `json:"host,omitempty"`
	// Subject distinguishes warnings with the same code and host, for example by the name of a pool. It must not change
	// while the problem lasts.
	Subject string `json:"subject,omitempty"`
	// Message describes the occurrence. It may contain users' text.
	Message string `json:"message"`
	// Since is when the problem began or was first seen. It is zero if that is unknown.
	Since    time.Time `json:"since,omitzero"`
	NextStep string    `json:"nextStep"`
	// Relayed marks a peer's copy of a node's warning, for the consumers that also ask the node itself.
	Relayed bool `json:"-"`
}

// New returns a warning with the severity and the next step from the catalog.
func New(code Code, host, message string) Warning {
	definition, _ := Lookup(code)
	return Warning{Code: code, Severity: cmp.Or(definition.Severity, SeverityWarning), Host: host, Message: message, NextStep: definition.NextStep}
}

// Newf is like New, but formats the message.
func Newf(code Code, host, format string, args ...any) Warning {
	return New(code, host, fmt.Sprintf(format, args...))
}

// FromMessages returns a warning for each message that is not empty.
func FromMessages(code Code, host string, messages ...string) []Warning {
	var warnings []Warning
	for _, message := range messages {
		if message != "" {
			warnings = append(warnings, New(code, host, message))
		}
	}
	return warnings
}

// WithSubject returns a copy of w with the given subject.
func (w Warning) WithSubject(subject string) Warning {
	w.Subject = subject
	return w
}

// WithNextStep returns a copy of w with a next step that is more specific than the catalog's.
func (w Warning) WithNextStep(nextStep string) Warning {
	w.NextStep = nextStep
	return w
}

// Title returns the title from the catalog, or the code if this release does not know it.
func (w Warning) Title() string {
	definition, _ := Lookup(w.Code)
	return cmp.Or(definition.Title, string(w.Code))
}

// Sort orders warnings by severity, with the most urgent first, and then by code, host and subject.
func Sort(warnings []Warning) {
	slices.SortStableFunc(warnings, func(a, b Warning) int {
		return cmp.Or(cmp.Compare(a.Severity.Rank(), b.Severity.Rank()), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Subject, b.Subject))
	})
}

// Problems returns the warnings that someone should act on, which are all except those of SeverityInfo.
func Problems(warnings []Warning) []Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w Warning) bool { return w.Severity == SeverityInfo })
}

// IsTenant reports whether the problem lies within one namespace, as Definition.Tenant describes.
func (w Warning) IsTenant() bool { return catalog[w.Code].Tenant }

// SiteProblems returns the problems that change the exit code of a status, which are all except those of tenants.
func SiteProblems(warnings []Warning) []Warning {
	return slices.DeleteFunc(Problems(warnings), Warning.IsTenant)
}

// Advice returns the warnings that Problems leaves out.
func Advice(warnings []Warning) []Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w Warning) bool { return w.Severity != SeverityInfo })
}

// Messages returns the message of each warning, or nil if there is no warning.
func Messages(warnings []Warning) []string {
	var messages []string
	for _, w := range warnings {
		messages = append(messages, w.Message)
	}
	return messages
}

// Limit keeps the first perCode warnings of each code, and appends one warning that counts the rest of that code.
func Limit(warnings []Warning, perCode int) []Warning {
	kept, counts := []Warning{}, map[Code]int{}
	var summaries []Warning
	for _, w := range warnings {
		if counts[w.Code]++; counts[w.Code] <= perCode {
			kept = append(kept, w)
		} else if counts[w.Code] == perCode+1 {
			summaries = append(summaries, Warning{Code: w.Code, Severity: w.Severity, NextStep: w.NextStep})
		}
	}
	for _, w := range summaries {
		w.Message = fmt.Sprintf("%d more warnings with the code %s are not listed", counts[w.Code]-perCode, w.Code)
		kept = append(kept, w)
	}
	return kept
}
