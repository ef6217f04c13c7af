package logsearch

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
)

// unescaped matches text that JSON writes as it is.
var unescaped = regexp.MustCompile(`^[\w .:@/-]+$`)

type filter struct {
	auditapi.Query
	// required has texts that the line of every match contains. lowerUser is one for the line in lower case.
	required  [][]byte
	lowerUser []byte
}

func newFilter(q auditapi.Query) filter {
	f := filter{Query: q}
	require := func(key, value string) {
		if unescaped.MatchString(value) {
			f.required = append(f.required, []byte(`"`+key+`":"`+value+`"`))
		}
	}
	if q.Verb == "delete" { // The text is also the start of deletecollection.
		f.required = append(f.required, []byte(`"verb":"delete`))
	} else {
		require("verb", q.Verb)
	}
	require("resource", q.Resource)
	if q.Resource == "" {
		require("namespace", q.Namespace)
		require("name", q.Name)
	}
	if unescaped.MatchString(q.User) {
		f.lowerUser = []byte(strings.ToLower(q.User) + `"`)
	}
	return f
}

// mayMatch is the cheap part of the filter. It is true for every line that matches.
func (f filter) mayMatch(received time.Time, line []byte) bool {
	switch at := received.UnixMicro(); {
	case f.Since != 0 && at < f.Since, f.Until != 0 && at > f.Until:
		return false
	case slices.ContainsFunc(f.required, func(text []byte) bool { return !bytes.Contains(line, text) }):
		return false
	}
	return f.lowerUser == nil || bytes.Contains(bytes.ToLower(line), f.lowerUser)
}

// matches checks all but the time.
func (f filter) matches(r auditapi.Request) bool {
	isUser := f.User == "" || f.matchesUser(r.User) || f.matchesUser(r.As)
	isVerb := f.Verb == "" || f.Verb == r.Verb || f.Verb == "delete" && r.Verb == "deletecollection"
	return isUser && isVerb && f.matchesObject(r)
}

func (f filter) matchesUser(name string) bool {
	return strings.EqualFold(f.User, name) || strings.EqualFold(f.User, strings.TrimPrefix(name, loginapi.Prefix))
}

func (f filter) matchesObject(r auditapi.Request) bool {
	o := r.Object
	if f.Resource != "" && (o.Resource != f.Resource || o.Group != f.Group) {
		return false
	}
	// A list of all Secrets reads each of them, and the deletion of a collection deletes each member.
	isCollection := f.Resource != "" && slices.Contains([]string{"list", "watch", "deletecollection"}, r.Verb)
	covers := func(got, want string) bool { return want == "" || got == want || got == "" && isCollection }
	return covers(o.Namespace, f.Namespace) && covers(o.Name, f.Name)
}
