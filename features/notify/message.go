package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// Kind says why a message is sent.
type Kind string

// The kinds of messages.
const (
	Began   Kind = "began"
	Ended   Kind = "ended"
	Summary Kind = "summary"
	Test    Kind = "test"
)

const (
	maxListedWarnings = 20
	maxTextBytes      = 1000
	maxNameBytes      = 400
	timeLayout        = "2006-01-02 15:04:05 MST"
)

// Message is one notification. Its JSON form is the body of a webhook request, and is also stored.
type Message struct {
	// ID is the same in each attempt to deliver the message.
	ID   string    `json:"id"`
	Kind Kind      `json:"kind"`
	Site string    `json:"site"`
	Time time.Time `json:"time"`
	// Warnings has the most urgent warnings, and Omitted counts the others.
	Warnings []health.Warning `json:"warnings"`
	Omitted  int              `json:"omitted,omitempty"`
	Notes    []string         `json:"notes,omitempty"`
}

// NewMessage returns a message of bounded size. Outbox.Add or the caller sets its ID.
func NewMessage(kind Kind, site string, now time.Time, warnings []health.Warning, notes ...string) Message {
	warnings = slices.Clone(warnings)
	health.Sort(warnings)
	m := Message{Kind: kind, Site: site, Time: now.UTC(), Warnings: []health.Warning{}, Omitted: max(len(warnings)-maxListedWarnings, 0), Notes: notes}
	for _, w := range warnings[:len(warnings)-m.Omitted] {
		m.Warnings = append(m.Warnings, shorten(w))
	}
	return m
}

func shorten(w health.Warning) health.Warning {
	w.Host, w.Subject = health.Truncate(w.Host, maxNameBytes), health.Truncate(w.Subject, maxNameBytes)
	w.Message, w.NextStep = health.Truncate(w.Message, maxTextBytes), health.Truncate(w.NextStep, maxTextBytes)
	return w
}

// Title returns one printable line, for the subject of a mail.
func (m Message) Title() string {
	var title string
	switch count := len(m.Warnings) + m.Omitted; {
	case m.Kind == Test:
		title = "Test message"
	case count == 0:
		title = "Daily summary: no warnings"
	case m.Kind == Summary && count == 1:
		title = "Daily summary: 1 warning"
	case m.Kind == Summary:
		title = fmt.Sprintf("Daily summary: %d warnings", count)
	default:
		title = m.heading(m.Warnings[0])
		if count > 1 {
			title += fmt.Sprintf(", and %d more", count-1)
		}
	}
	return health.Printable(fmt.Sprintf("[Tripod %s] %s", m.Site, title))
}

func (m Message) heading(w health.Warning) string {
	label := string(w.Severity)
	if m.Kind == Ended {
		label = "ended"
	}
	heading := strings.ToUpper(label) + ": " + w.Title()
	if where := strings.TrimSpace(w.Host + " " + w.Subject); where != "" {
		heading += " (" + health.Truncate(where, 100) + ")"
	}
	return heading
}

// Describe returns printable lines that say what is wrong, where, since when, and what to do.
func (m Message) Describe(w health.Warning) []string {
	lines := []string{m.heading(w), "What: " + w.Message}
	if m.Kind == Ended {
		lines[1] = "Was: " + w.Message
	}
	where := "site " + m.Site
	if w.Host != "" {
		where += ", host " + w.Host
	}
	if w.Subject != "" {
		where += ", " + w.Subject
	}
	lines = append(lines, "Where: "+where)
	if !w.Since.IsZero() {
		lines = append(lines, "Since: "+w.Since.UTC().Format(timeLayout))
	}
	if m.Kind != Ended && w.NextStep != "" {
		lines = append(lines, "Next step: "+w.NextStep)
	}
	lines = append(lines, "Code: "+string(w.Code))
	for i := range lines {
		lines[i] = health.Printable(lines[i])
	}
	return lines
}

// Footer returns the printable lines that follow the warnings.
func (m Message) Footer() (lines []string) {
	if m.Omitted > 0 {
		lines = append(lines, fmt.Sprintf("%d more warnings are not listed. `controld status` shows the current ones.", m.Omitted))
	}
	for _, note := range m.Notes {
		lines = append(lines, health.Printable(note))
	}
	return lines
}

// Text returns the body of a mail.
func (m Message) Text() string {
	var paragraphs []string
	for _, w := range m.Warnings {
		paragraphs = append(paragraphs, strings.Join(m.Describe(w), "\n  "))
	}
	written := fmt.Sprintf("Written at %s by the site %s.", m.Time.UTC().Format(timeLayout), health.Printable(m.Site))
	return strings.Join(slices.Concat(paragraphs, m.Footer(), []string{written}), "\n\n") + "\n"
}
