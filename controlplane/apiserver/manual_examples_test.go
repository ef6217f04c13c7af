package apiserver_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit/policy"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// manualExample returns the YAML block of the given kind from a page of the manual, with the page's indentation.
func manualExample(t *testing.T, page, kind string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	requireNoError(t, err)
	for block := range strings.SplitSeq(string(text), "```") {
		if example, ok := strings.CutPrefix(block, "yaml\n"); ok && strings.Contains(example, "kind: "+kind+"\n") {
			return example
		}
	}
	t.Fatalf("%s has no example of kind %s", page, kind)
	return ""
}

func TestManual_OIDCExampleAuthenticates(t *testing.T) {
	c := start(t)
	example := strings.Replace(manualExample(t, "security/oidc.md", "AuthenticationConfiguration"), "https://login.example.com/realms/main", c.outside.https.URL, 1)
	example = regexp.MustCompile(`(?s)\|\s+-----BEGIN.*END CERTIFICATE-----`).ReplaceAllLiteralString(example, fmt.Sprintf("%q", c.outside.ca()))
	requireNoError(t, c.outside.write("authentication.yaml", example))
	defer func() { requireNoError(t, c.outside.writeAuthentication("oidc:")) }()
	poll.UntilNoError(t, 2*within, "the example's claim mappings apply", func() error {
		token, err := c.outside.token(map[string]any{"email": "ann@example.com", "email_verified": true, "groups": []string{"dev"}})
		requireNoError(t, err)
		self, err := client(t, c.bearer(token)).AuthenticationV1().SelfSubjectReviews().Create(t.Context(), &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
		if err != nil {
			return err
		}
		if got := self.Status.UserInfo; got.Username != "oidc:ann@example.com" || !slices.Contains(got.Groups, "oidc:dev") {
			return fmt.Errorf("got %+v, want oidc:ann@example.com in oidc:dev", got)
		}
		return nil
	})
}

func TestManual_AuditPolicyExampleHasTheDescribedLevels(t *testing.T) {
	example, err := policy.LoadPolicyFromBytes([]byte(manualExample(t, "security/audit-log.md", "Policy")))
	requireNoError(t, err)
	for call, want := range map[apiCall]audit.Level{
		{"create", "rbac.authorization.k8s.io", "rolebindings"}: audit.LevelRequestResponse,
		{"create", "", "secrets"}:                               audit.LevelMetadata,
		{"get", "", "pods/exec"}:                                audit.LevelMetadata,
		{"get", "", "configmaps"}:                               audit.LevelMetadata,
		{"delete", "", "pods"}:                                  audit.LevelMetadata,
		{"list", "", "pods"}:                                    audit.LevelNone,
		{"update", "coordination.k8s.io", "leases"}:             audit.LevelNone,
	} {
		resource, subresource, _ := strings.Cut(call.resource, "/")
		request := authorizer.AttributesRecord{User: &user.DefaultInfo{Name: "ann"}, ResourceRequest: true, Verb: call.verb, APIGroup: call.group, Resource: resource, Subresource: subresource}
		if got := policy.NewPolicyRuleEvaluator(example).EvaluatePolicyRule(request).Level; got != want {
			t.Errorf("%v: got level %s, want %s", call, got, want)
		}
	}
}
