package server

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	maxQueryNames    = 4
	maxTailLines     = 100000
	maxPatternLength = 1024
)

// serviceName admits no glob characters, which journalctl would expand.
var serviceName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.:@-]{0,254}$`)

// logQuery is a valid request of Kubernetes' node log query.
type logQuery struct {
	services []string
	file     string // a path below the log directory; set only if there are no services
	// filters are arguments of journalctl. Each has the form --NAME=VALUE, so no value can become an option.
	filters []string
}

func isLogQuery(values url.Values) bool {
	return slices.ContainsFunc([]string{"query", "sinceTime", "untilTime", "boot", "tailLines", "pattern"}, values.Has)
}

func parseLogQuery(values url.Values) (logQuery, error) {
	filters, err := journalFilters(values)
	if err != nil {
		return logQuery{}, err
	}
	names := values["query"]
	if len(names) == 0 || len(names) > maxQueryNames {
		return logQuery{}, fail(http.StatusBadRequest, "query: give 1 to %d services, as in query=noded", maxQueryNames)
	}
	if len(names) == 1 && strings.Contains(names[0], "/") {
		return logQuery{file: strings.TrimLeft(names[0], "/"), filters: filters}, nil
	}
	for _, name := range names {
		if !serviceName.MatchString(name) {
			return logQuery{}, fail(http.StatusBadRequest, "query: %q is not the name of a service: give services, or a single file as in query=/dpkg.log", name)
		}
	}
	return logQuery{services: names, filters: filters}, nil
}

func journalFilters(values url.Values) ([]string, error) {
	filters, err := timeFilters(values)
	if err != nil {
		return nil, err
	}
	if value := values.Get("boot"); value != "" {
		boot, err := strconv.ParseInt(value, 10, 32)
		if err != nil || boot > 0 {
			return nil, fail(http.StatusBadRequest, "boot: %q is not 0 for this boot, or a negative number for an earlier one", value)
		}
		filters = append(filters, "--boot="+strconv.FormatInt(boot, 10))
	}
	if value := values.Get("tailLines"); value != "" {
		lines, err := strconv.Atoi(value)
		if err != nil || lines < 0 || lines > maxTailLines {
			return nil, fail(http.StatusBadRequest, "tailLines: %q is not a number from 0 to %d", value, maxTailLines)
		}
		filters = append(filters, "--lines="+strconv.Itoa(lines))
	}
	if pattern := values.Get("pattern"); pattern != "" {
		if len(pattern) > maxPatternLength || strings.ContainsRune(pattern, 0) {
			return nil, fail(http.StatusBadRequest, "pattern: give at most %d bytes, and no NUL character", maxPatternLength)
		}
		if _, err := regexp.Compile(pattern); err != nil {
			return nil, fail(http.StatusBadRequest, "pattern: %w", err)
		}
		filters = append(filters, "--grep="+pattern)
	}
	return filters, nil
}

// timeFilters gives the times in seconds since 1970, because journalctl reads a date in the host's time zone.
func timeFilters(values url.Values) (filters []string, err error) {
	var previous time.Time
	for _, bound := range []string{"since", "until"} {
		value := values.Get(bound + "Time")
		if value == "" {
			continue
		}
		at, err := time.Parse(time.RFC3339, value)
		if err != nil || at.Unix() < 0 {
			return nil, fail(http.StatusBadRequest, "%sTime: %q is not a time such as 2027-01-31T12:00:00Z", bound, value)
		}
		if at.Before(previous) {
			return nil, fail(http.StatusBadRequest, "untilTime is before sinceTime: exchange them")
		}
		filters, previous = append(filters, "--"+bound+"=@"+strconv.FormatInt(at.Unix(), 10)), at
	}
	return filters, nil
}
