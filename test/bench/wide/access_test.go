//go:build system

package wide

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	registrationv1 "k8s.io/api/admissionregistration/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const operatorUser = "system:serviceaccount:" + workNamespace + ":" + operatorName

func accessCases() []benchCase {
	return []benchCase{
		singleStep("TokenRequest", "create", func(t *testing.T, s *side) step {
			var tokens [defaultClients]string
			return step{
				run: func(client int, _ int64) error {
					issued, err := s.client.CoreV1().ServiceAccounts(workNamespace).CreateToken(t.Context(), operatorName, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
					if err != nil {
						return err
					}
					if issued.Status.Token == "" || issued.Status.Token == tokens[client] {
						return fmt.Errorf("%s has issued no new token", s.Name)
					}
					tokens[client] = issued.Status.Token
					return nil
				},
				verify: func(int) {
					for _, token := range tokens {
						if token != "" {
							must(t, s.reviewToken(t.Context(), token))
						}
					}
				},
			}
		}),
		singleStep("TokenReview", "create", func(t *testing.T, s *side) step {
			return step{run: func(int, int64) error { return s.reviewToken(t.Context(), s.config.BearerToken) }}
		}),
		singleStep("SubjectAccessReview", "create", func(t *testing.T, s *side) step {
			return step{run: func(_ int, n int64) error {
				user := []string{operatorUser, "stranger"}[n%2]
				review, err := s.client.AuthorizationV1().SubjectAccessReviews().Create(t.Context(), &authorizationv1.SubjectAccessReview{
					Spec: authorizationv1.SubjectAccessReviewSpec{User: user, ResourceAttributes: &authorizationv1.ResourceAttributes{Namespace: workNamespace, Verb: "get", Resource: "pods"}},
				}, metav1.CreateOptions{})
				if err != nil {
					return err
				}
				if got, want := review.Status.Allowed, user == operatorUser; got != want {
					return fmt.Errorf("%s: got allowed=%v for %s, want %v", s.Name, got, user, want)
				}
				return nil
			}}
		}),
	}
}

// reviewToken returns an error unless the token is the operator's.
func (s *side) reviewToken(ctx context.Context, token string) error {
	review, err := s.client.AuthenticationV1().TokenReviews().Create(ctx, &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	if got := review.Status.User.Username; got != operatorUser {
		return fmt.Errorf("%s: got a token of the user %q, want %s", s.Name, got, operatorUser)
	}
	return nil
}

// admitted is the value of the annotation that the webhook adds.
const admitted = "admitted-by-the-webhook"

func webhookCases() (all []benchCase) {
	for _, k := range []*kind{configMap, largeCustom} {
		all = append(all, singleStep(k.title, "create with a mutating webhook", func(t *testing.T, s *side) step {
			set := s.newSet(t, k)
			s.registerWebhook(t, k, set)
			return s.createStep(t, k, set, admitted)
		}))
	}
	return all
}

// registerWebhook starts a webhook for the objects of a set, and returns when the API server calls it.
func (s *side) registerWebhook(t *testing.T, k *kind, set string) {
	server := httptest.NewTLSServer(http.HandlerFunc(annotate))
	t.Cleanup(server.Close)
	configurations := s.client.AdmissionregistrationV1().MutatingWebhookConfigurations()
	_, err := configurations.Create(t.Context(), &registrationv1.MutatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: set},
		Webhooks: []registrationv1.MutatingWebhook{{
			Name: "annotate.bench.example", AdmissionReviewVersions: []string{"v1"}, SideEffects: new(registrationv1.SideEffectClassNone),
			ClientConfig:   registrationv1.WebhookClientConfig{URL: &server.URL, CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})},
			ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{setLabel: set}},
			Rules: []registrationv1.RuleWithOperations{{
				Operations: []registrationv1.OperationType{registrationv1.Create},
				Rule:       registrationv1.Rule{APIGroups: []string{k.resource.Group}, APIVersions: []string{k.resource.Version}, Resources: []string{k.resource.Resource}},
			}},
		}},
	}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() { must(t, configurations.Delete(context.Background(), set, metav1.DeleteOptions{})) })
	probe, err := manifest(s.generate(k, "probe", set))
	must(t, err)
	plane.Await(t, "a call of the webhook", func(ctx context.Context) error {
		return s.do(ctx, request{method: http.MethodPost, path: k.collection(workNamespace) + "?dryRun=All", contentType: inJSON, body: probe, want: []string{admitted}})
	})
}

func annotate(w http.ResponseWriter, r *http.Request) {
	var review admissionv1.AdmissionReview
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil || review.Request == nil {
		http.Error(w, "the body is not an admission request", http.StatusBadRequest)
		return
	}
	review.Request, review.Response = nil, &admissionv1.AdmissionResponse{
		UID: review.Request.UID, Allowed: true, PatchType: new(admissionv1.PatchTypeJSONPatch),
		Patch: []byte(`[{"op":"add","path":"/metadata/annotations/webhook","value":"` + admitted + `"}]`),
	}
	w.Header().Set("Content-Type", inJSON)
	_ = json.NewEncoder(w).Encode(review) // The API server reports a lost response to the client.
}
