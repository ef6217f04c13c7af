package logsearch

import (
	"bytes"
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
)

// maxTextBytes bounds the fields that a client chooses.
const maxTextBytes = 512

var (
	eventStart  = []byte(`{"kind":"Event","apiVersion":"audit.k8s.io/`)
	receivedKey = []byte(`"requestReceivedTimestamp":"`)
)

// receivedTime reads an event's time without decoding it. The bodies, which could have the same key, precede it.
func receivedTime(line []byte) (received time.Time, ok bool) {
	i := bytes.LastIndex(line, receivedKey)
	if i < 0 {
		return received, false
	}
	text, _, _ := bytes.Cut(line[i+len(receivedKey):], []byte(`"`))
	err := received.UnmarshalText(text)
	return received, err == nil
}

// event has the fields of an audit.k8s.io/v1 Event that a search uses.
type event struct {
	AuditID, Verb, RequestURI string
	User, ImpersonatedUser    struct{ Username string }
	SourceIPs                 []string
	ObjectRef                 auditapi.Object
	ResponseStatus            struct{ Code int }
	RequestReceivedTimestamp  time.Time
	Annotations               map[string]string
}

func decode(line []byte) (auditapi.Request, error) {
	var e event
	if err := json.Unmarshal(line, &e); err != nil {
		return auditapi.Request{}, err
	}
	r := auditapi.Request{
		Time: e.RequestReceivedTimestamp, AuditID: e.AuditID, User: e.User.Username, As: e.ImpersonatedUser.Username,
		Verb: e.Verb, Object: e.ObjectRef, Code: e.ResponseStatus.Code,
	}
	path, rawQuery, _ := strings.Cut(e.RequestURI, "?")
	if r.Object.Resource == "" {
		r.Path = path
	}
	if len(e.SourceIPs) > 0 { // The earlier ones are from headers.
		r.Source = e.SourceIPs[len(e.SourceIPs)-1]
	}
	for key, value := range e.Annotations {
		if strings.HasPrefix(key, "tripod.dev/") {
			if r.Annotations == nil {
				r.Annotations = map[string]string{}
			}
			r.Annotations[key] = health.Truncate(value, maxTextBytes)
		}
	}
	r.DryRun = isDryRun(r, rawQuery)
	for _, text := range []*string{&r.AuditID, &r.Verb, &r.Path, &r.Object.Group, &r.Object.Resource, &r.Object.Subresource, &r.Object.Namespace, &r.Object.Name} {
		*text = strings.Clone(health.Truncate(*text, maxTextBytes))
	}
	return r, nil
}

// isDryRun trusts the parameter only where the API server obeys it. Otherwise a client could mark a real action with it.
func isDryRun(r auditapi.Request, rawQuery string) bool {
	switch r.Verb {
	case "delete", "deletecollection": // The body overrides the query.
		return r.Annotations["tripod.dev/dry-run"] != ""
	case "create", "update", "patch":
		query, _ := url.ParseQuery(rawQuery) // The API server also ignores malformed parameters.
		return query.Has("dryRun") && r.Object.Resource != "" && r.Object.Subresource == ""
	}
	return false
}
