package logsearch

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var start = time.Date(2027, 1, 8, 0, 0, 0, 0, time.UTC)

func newEvent(second int, user, verb string, object *auditv1.ObjectReference) auditv1.Event {
	return auditv1.Event{
		Kind: "Event", APIVersion: "audit.k8s.io/v1", AuditID: "chosen-by-the-client", Stage: auditv1.StageResponseComplete, Verb: verb, ObjectRef: object,
		User: authenticationv1.UserInfo{Username: user}, ResponseStatus: &metav1.Status{Code: 200},
		RequestReceivedTimestamp: metav1.NewMicroTime(start.Add(time.Duration(second) * time.Second)),
	}
}

func encode(t rapid.TB, e auditv1.Event) string {
	line, err := json.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	return string(line) + "\n"
}

func searchFiles(t rapid.TB, dir, peer string, files map[string]string, q auditapi.Query) auditapi.Result {
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	result, err := Search(context.Background(), peer, filepath.Join(dir, "audit.log"), q)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// selects is the specification of a query.
func selects(q auditapi.Query, e auditv1.Event) bool {
	users := []string{e.User.Username}
	if e.ImpersonatedUser != nil {
		users = append(users, e.ImpersonatedUser.Username)
	}
	isUser := slices.ContainsFunc(users, func(u string) bool { return strings.EqualFold(u, q.User) || strings.EqualFold(u, "ldap:"+q.User) })
	isVerb := q.Verb == e.Verb || q.Verb == strings.TrimSuffix(e.Verb, "collection")
	o, at, coversAll := e.ObjectRef, e.RequestReceivedTimestamp.UnixMicro(), e.Verb != "delete" && q.Resource != ""
	return (q.User == "" || isUser) && (q.Verb == "" || isVerb) && at >= q.Since && (q.Until == 0 || at <= q.Until) &&
		(q.Resource == "" || q.Resource == o.Resource && q.Group == o.APIGroup) &&
		(q.Namespace == "" || q.Namespace == o.Namespace || coversAll && o.Namespace == "") && (q.Name == "" || q.Name == o.Name || coversAll && o.Name == "")
}

func TestProperty_ASearchFindsTheNewestMatchesOfAllPeers(t *testing.T) {
	dir := t.TempDir()
	from := func(values ...string) *rapid.Generator[string] { return rapid.SampledFrom(values) }
	users, verbs, namespaces, names := from("ann", "ldap:ann", "Joann", `a<b>&"c\`, "zoë"), from("list", "delete", "deletecollection"), from("", "shop", "lab"), from("", "web", "a&b")
	resources, groups := from("pods", "secrets"), from("", "", "example.com")
	sometimes := func(g *rapid.Generator[string]) *rapid.Generator[string] {
		return rapid.OneOf(rapid.Just(""), rapid.Just(""), g)
	}
	property.Check(t, 300, func(t *rapid.T) {
		q := auditapi.Query{
			User: strings.ToUpper(sometimes(users).Draw(t, "user")), Verb: sometimes(verbs).Draw(t, "verb"), Resource: sometimes(resources).Draw(t, "resource"),
			Group: groups.Draw(t, "group"), Namespace: namespaces.Draw(t, "namespace"), Name: names.Draw(t, "name"), Limit: rapid.IntRange(1, 8).Draw(t, "limit"),
		}
		if rapid.Bool().Draw(t, "times") {
			q.Since = start.Add(time.Duration(rapid.IntRange(0, 30).Draw(t, "since")) * time.Second).UnixMicro()
			q.Until = q.Since + 30e6
		}
		logs := []map[string]string{{"audit.log": "", "audit-2027-01-07T02-00-00.000.log": ""}, {"audit.log": "", "audit-2027-01-07T02-00-00.000.log": ""}}
		file := from("audit.log", "audit-2027-01-07T02-00-00.000.log")
		var want []int
		// The times are in any order, as after a wrong clock.
		for _, second := range rapid.SliceOfNDistinct(rapid.IntRange(0, 99), 0, 60, rapid.ID).Draw(t, "seconds") {
			e := newEvent(second, users.Draw(t, "user"), verbs.Draw(t, "verb"), &auditv1.ObjectReference{
				Resource: resources.Draw(t, "resource"), APIGroup: groups.Draw(t, "group"), Namespace: namespaces.Draw(t, "namespace"), Name: names.Draw(t, "name"),
			})
			if as := sometimes(users).Draw(t, "as"); as != "" {
				e.ImpersonatedUser = &authenticationv1.UserInfo{Username: as}
			}
			log := rapid.SampledFrom(logs).Draw(t, "peer")
			log[file.Draw(t, "file")] += encode(t, e)
			if rapid.Bool().Draw(t, "two stages") {
				e.Stage, e.ResponseStatus = auditv1.StageRequestReceived, nil
				log[file.Draw(t, "file")] += encode(t, e)
			}
			if selects(q, e) {
				want = append(want, second)
			}
		}
		slices.Sort(want)
		more := len(want) > q.Limit
		want = want[max(0, len(want)-q.Limit):]
		result := Merge(q.Limit, searchFiles(t, dir, "a", logs[0], q), searchFiles(t, dir, "b", logs[1], q))
		var got []int
		for _, r := range result.Requests {
			if got = append(got, int(r.Time.Sub(start).Seconds())); r.Code != 200 {
				t.Errorf("got %+v, want the stage with the response", r)
			}
		}
		if !slices.Equal(got, want) || result.More != more {
			t.Fatalf("got %v and more: %t, want %v and %t", got, result.More, want, more)
		}
	})
}

func TestSearch_ReturnsNothingThatCanQuoteASecret(t *testing.T) {
	e := newEvent(0, "ann", "create", &auditv1.ObjectReference{Resource: "pods", Subresource: "exec", Name: "db"})
	body := &runtime.Unknown{Raw: []byte(`{"kind":"Event","apiVersion":"audit.k8s.io/v1","requestReceivedTimestamp":"private` + strings.Repeat(" ", 1<<20) + `"}`)}
	e.RequestURI, e.RequestObject, e.ResponseObject = "/exec?command=private&dryRun=All", body, body
	e.ResponseStatus.Message, e.Annotations = "private", map[string]string{"webhook/patch": "private"}
	e.SourceIPs = []string{"private", "127.0.0.2"}
	other := newEvent(1, "ann", "get", nil)
	other.RequestURI = "/metrics?token=private"
	result := searchFiles(t, t.TempDir(), "a", map[string]string{"audit.log": encode(t, e) + encode(t, other)}, auditapi.Query{})
	if r := result.Requests; len(r) != 2 || strings.Contains(fmt.Sprint(result), "private") || r[0].Source != "127.0.0.2" || r[0].DryRun || r[1].Path != "/metrics" {
		t.Errorf("got %+v, want two real requests without anything private", result)
	}
}

func TestSearch_CountsDamageAndReadsOn(t *testing.T) {
	line := func(second int) string { return encode(t, newEvent(second, "ann", "get", nil)) }
	result := searchFiles(t, t.TempDir(), "a", map[string]string{
		"audit.log":       line(5) + "\x00\x00\n" + line(6)[:80] + line(7) + line(8)[:80],
		"audit-notes.log": line(1), "audit.log.bak": line(2),
	}, auditapi.Query{})
	want := auditapi.Log{Peer: "a", Begins: start.Add(5 * time.Second), DamagedLines: 2}
	if len(result.Requests) != 2 || result.Logs[0] != want {
		t.Errorf("got %+v, want two requests and %+v", result, want)
	}
}

func TestSearch_AMissingLogIsAnError(t *testing.T) {
	if result, err := Search(t.Context(), "a", filepath.Join(t.TempDir(), "audit.log"), auditapi.Query{}); err == nil {
		t.Errorf("got %+v, want an error", result)
	}
}
