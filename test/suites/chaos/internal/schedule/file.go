package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	headerFormat = "seed %d peers %d workers %d"
	cephSuffix   = " ceph" // ends the header if Topology.Ceph is set
	emptyField   = "-"
)

// Format returns the schedule as the text that Parse reads: a header line, then one line for each step.
func (s Schedule) Format() string {
	var text strings.Builder
	fmt.Fprintf(&text, headerFormat, s.Seed, s.Topology.Peers, s.Topology.Workers)
	if s.Topology.Ceph {
		text.WriteString(cephSuffix)
	}
	text.WriteString("\n# start  duration action               host argument\n")
	for _, step := range s.Steps {
		host := emptyField
		if step.Host != 0 {
			host = strconv.Itoa(step.Host)
		}
		fmt.Fprintf(&text, "%-8s %-8s %-20s %-4s %s\n", step.Start, step.Duration, step.Action, host, cmp.Or(step.Argument, emptyField))
	}
	return text.String()
}

// Parse reads and validates a schedule. It ignores blank lines, and comments from # to the end of a line.
func Parse(text string) (Schedule, error) {
	text = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(text)
	var s Schedule
	var stepLines []int
	hasHeader := false
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if hasHeader {
			step, err := parseStep(fields)
			if err != nil {
				return Schedule{}, fmt.Errorf("line %d: %w", i+1, err)
			}
			s.Steps = append(s.Steps, step)
			stepLines = append(stepLines, i+1)
			continue
		}
		header := strings.Join(fields, " ")
		s.Topology.Ceph = strings.HasSuffix(header, cephSuffix)
		if _, err := fmt.Sscanf(header, headerFormat, &s.Seed, &s.Topology.Peers, &s.Topology.Workers); err != nil {
			return Schedule{}, fmt.Errorf("line %d: want a header such as %q: %w", i+1, "seed 1 peers 3 workers 1", err)
		}
		hasHeader = true
	}
	if !hasHeader {
		return Schedule{}, errors.New("the schedule is empty")
	}
	return s, s.validate(func(i int) string { return fmt.Sprintf("line %d", stepLines[i]) })
}

func parseStep(fields []string) (step Step, err error) {
	if len(fields) != 5 {
		return step, fmt.Errorf("got %d fields, want start, duration, action, host and argument, with %s for none", len(fields), emptyField)
	}
	if step.Start, err = time.ParseDuration(fields[0]); err != nil {
		return step, fmt.Errorf("start: %w", err)
	}
	if step.Duration, err = time.ParseDuration(fields[1]); err != nil {
		return step, fmt.Errorf("duration: %w", err)
	}
	step.Action = fields[2]
	if fields[3] != emptyField {
		if step.Host, err = strconv.Atoi(fields[3]); err != nil {
			return step, fmt.Errorf("the host is %q; give its number, such as 1", fields[3])
		}
	}
	if fields[4] != emptyField {
		step.Argument = fields[4]
	}
	return step, nil
}
