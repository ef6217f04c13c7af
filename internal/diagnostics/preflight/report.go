package preflight

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Status is the outcome of a check.
type Status string

// The outcomes of a check. Only Failed stops an installation.
const (
	OK      Status = "ok"
	Warning Status = "warning"
	Failed  Status = "failed"
)

// Result is the outcome of one check.
type Result struct {
	// Check is a stable name for scripts, such as "disk-space". A report can have several results with the same name.
	Check   string `json:"check"`
	Status  Status `json:"status"`
	Message string `json:"message"`
	// Fix tells the operator what to do. It is empty if the check passed.
	Fix string `json:"fix,omitempty"`
}

// Pass returns the result of a check that found nothing wrong.
func Pass(check, message string) Result { return Result{check, OK, message, ""} }

// Warn returns the result of a check that found something slow or unusual.
func Warn(check, message, fix string) Result { return Result{check, Warning, message, fix} }

// Fail returns the result of a check that found something that cannot work.
func Fail(check, message, fix string) Result { return Result{check, Failed, message, fix} }

// String returns the message, followed by the fix if there is one.
func (r Result) String() string {
	if r.Fix == "" {
		return r.Message
	}
	return r.Message + ": " + r.Fix
}

// Report is a list of results, in the order of the checks.
type Report []Result

// With returns the results that have the given status.
func (r Report) With(status Status) Report {
	var matching Report
	for _, result := range r {
		if result.Status == status {
			matching = append(matching, result)
		}
	}
	return matching
}

// Err returns an error with one line for each failed check, or nil if none failed.
func (r Report) Err() error {
	var errs []error
	for _, result := range r.With(Failed) {
		errs = append(errs, errors.New(result.String()))
	}
	return errors.Join(errs...)
}

// Enforce writes the warnings to w and returns Err. The init and join commands call it before they change the host.
func (r Report) Enforce(w io.Writer) error {
	for _, result := range r.With(Warning) {
		fmt.Fprintf(w, "warning: %s\n", result)
	}
	return r.Err()
}

// Print writes the whole report in a format ("" for text, or "json"), as the preflight commands do. If a check failed, it
// then returns a short error.
func (r Report) Print(w io.Writer, format string) error {
	var err error
	switch format {
	case "":
		err = r.writeText(w)
	case "json":
		err = r.writeJSON(w)
	default:
		err = fmt.Errorf("-o %s is not known (known: json)", format)
	}
	if failed := len(r.With(Failed)); err == nil && failed > 0 {
		return fmt.Errorf("%d of %d preflight checks failed", failed, len(r))
	}
	return err
}

func (r Report) writeText(w io.Writer) error {
	width := len("CHECK")
	for _, result := range r {
		width = max(width, len(result.Check))
	}
	var text strings.Builder
	row := func(check string, status Status, detail string) {
		fmt.Fprintf(&text, "%-*s  %-*s  %s\n", width, check, len(Warning), status, detail)
	}
	row("CHECK", "STATUS", "DETAIL")
	for _, result := range r {
		row(result.Check, result.Status, result.Message)
		if result.Fix != "" {
			row("", "", "fix: "+result.Fix)
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

func (r Report) writeJSON(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(struct {
		OK     bool   `json:"ok"`
		Checks Report `json:"checks"`
	}{r.Err() == nil, r})
}
