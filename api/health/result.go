package health

// Status is the outcome of a check.
type Status string

// The outcomes of a check. Only StatusFailed stops an installation or an upgrade.
const (
	StatusOK      Status = "ok"
	StatusWarning Status = "warning"
	StatusFailed  Status = "failed"
	StatusSkipped Status = "skipped"
)

// Result is the outcome of a check for one object, such as a disk or an address. Exported packages return it, so its
// fields and methods are part of the released Go API.
type Result struct {
	Check   string `json:"check"`
	Status  Status `json:"status"`
	Message string `json:"message"`
	// Fix tells the operator what to do. It is empty if the check passed.
	Fix string `json:"fix,omitempty"`
	// Warning is set if the problem has a code. `controld doctor` lists only those problems.
	Warning *Warning `json:"-"`
	// Reporter is the host on which the check ran or was skipped. The peer that collects the results sets it.
	Reporter string `json:"-"`
}

// Pass returns the result of a check that found nothing wrong.
func (c Check) Pass(message string) Result {
	return Result{Check: string(c), Status: StatusOK, Message: message}
}

// Incomplete returns the result of a check that got an error or no answer. Unlike a skipped check, it counts as a problem.
func (c Check) Incomplete(message string) Result {
	return c.Found(New(DoctorIncomplete, "", message).WithSubject(string(c)))
}

// Skip returns a result that says why the check does not apply, or why another finding prevents it.
func (c Check) Skip(reason string) Result {
	return Result{Check: string(c), Status: StatusSkipped, Message: reason}
}

// Warn returns the result of a check that found something slow or unusual.
func (c Check) Warn(message, fix string) Result { return c.Fail(message, fix).Tolerated() }

// Fail returns the result of a check that found something that cannot work.
func (c Check) Fail(message, fix string) Result {
	return Result{Check: string(c), Status: StatusFailed, Message: message, Fix: fix}
}

// Found returns the result for a problem with a code. It stops no installation, whatever the code's severity.
func (c Check) Found(w Warning) Result {
	return Result{Check: string(c), Status: StatusWarning, Message: w.Message, Fix: w.NextStep, Warning: &w}
}

// FromWarnings returns a result for each warning, and a passing result if none of them is a problem.
func (c Check) FromWarnings(warnings []Warning) (results []Result) {
	for _, w := range warnings {
		results = append(results, c.Found(w))
	}
	if len(Problems(warnings)) == 0 {
		results = append(results, c.Pass(""))
	}
	return results
}

// Is reports whether r is a result of the check.
func (r Result) Is(check Check) bool { return r.Check == string(check) }

// Tolerated turns a failure into a warning.
func (r Result) Tolerated() Result {
	if r.Status == StatusFailed {
		r.Status = StatusWarning
	}
	return r
}

// String returns the message, followed by the fix if there is one.
func (r Result) String() string {
	if r.Fix == "" {
		return r.Message
	}
	return r.Message + ": " + r.Fix
}
