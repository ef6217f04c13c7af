package health

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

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

// Strings returns the text of each result.
func (r Report) Strings() (texts []string) {
	for _, result := range r {
		texts = append(texts, result.String())
	}
	return texts
}

// Err returns an error with one line for each failed check, or nil if none failed.
func (r Report) Err() error {
	var errs []error
	for _, result := range r.With(StatusFailed) {
		errs = append(errs, errors.New(result.String()))
	}
	return errors.Join(errs...)
}

// PrintAddress writes which address the host will use, if that check has passed.
func (r Report) PrintAddress(w io.Writer) {
	for _, result := range r.With(StatusOK) {
		if result.Is(CheckAddress) {
			fmt.Fprintln(w, result.Message)
		}
	}
}

// Enforce writes the warnings to w and returns Err. The init and join commands call it before they change the host.
func (r Report) Enforce(w io.Writer) error {
	for _, result := range r.With(StatusWarning) {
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
	if err != nil {
		return err
	}
	if failed := len(r.With(StatusFailed)); failed > 0 {
		return fmt.Errorf("%d of %d preflight checks failed", failed, len(r))
	}
	return nil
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
