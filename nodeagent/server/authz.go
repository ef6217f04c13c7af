package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

type authorizer struct {
	client kubernetes.Interface
	node   string
	cache  *ttlCache[string, answer]

	pending singleflight.Group // Equal questions share one review.
}

// answer is the result of a review that began at asked.
type answer struct {
	allowed bool
	asked   time.Time
}

func newAuthorizer(client kubernetes.Interface, node string) *authorizer {
	return &authorizer{client: client, node: node, cache: newTTLCache[string, answer](8192)}
}

// subresources of nodes that permit a path, any of them: the fine-grained one
// first, as a kubelet has them (Kubernetes documentation, "Kubelet
// authentication/authorization").
func subresources(path string) []string {
	under := func(p string) bool { return path == p || strings.HasPrefix(path, p+"/") }
	switch {
	case under("/stats"):
		return []string{"stats"}
	case under("/metrics"):
		return []string{"metrics"}
	case under("/logs"):
		return []string{"log"}
	case under("/supply"):
		return []string{"supply"}
	case under("/checkpoint"):
		return []string{"checkpoint"}
	case under("/pods"), under("/runningpods"):
		return []string{"pods", "proxy"}
	case under("/healthz"):
		return []string{"healthz", "proxy"}
	case under("/configz"):
		return []string{"configz", "proxy"}
	case under("/statusz"):
		return []string{"statusz", "proxy"}
	}
	return []string{"proxy"}
}

func verb(method string) string {
	switch method {
	case http.MethodPost:
		return "create"
	case http.MethodPut:
		return "update"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		return "delete"
	}
	return "get"
}

// allowed asks whether u may make the request; reason is for the caller.
func (a *authorizer) allowed(ctx context.Context, u *user, r *http.Request) (ok bool, reason string, err error) {
	subs := subresources(r.URL.Path)
	v := verb(r.Method)
	for _, sub := range subs {
		ok, err := a.ask(ctx, u, v, sub)
		if err != nil {
			return false, "", err
		}
		if ok {
			return true, "", nil
		}
	}
	return false, fmt.Sprintf("Forbidden (user=%s, verb=%s, resource=nodes, subresource(s)=%v)", u.Name, v, subs), nil
}

func (a *authorizer) ask(ctx context.Context, u *user, verb, sub string) (bool, error) {
	spec := authorizationv1.SubjectAccessReviewSpec{
		User: u.Name, UID: u.UID, Groups: u.Groups, Extra: map[string]authorizationv1.ExtraValue{},
		ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: verb, Version: "v1", Resource: "nodes", Subresource: sub, Name: a.node},
	}
	for k, v := range u.Extra {
		spec.Extra[k] = v
	}
	key, err := json.Marshal(spec)
	if err != nil {
		return false, err
	}
	if u.certificateID != "" { // Certificates with one subject are revoked together, so they share an answer.
		key = append(key, " certificate"...)
		spec.Extra[credentialIDKey] = authorizationv1.ExtraValue{u.certificateID}
	}
	known, found := a.cache.get(string(key))
	if found && (!known.allowed || u.recheck == 0 || time.Since(known.asked) < u.recheck) {
		return known.allowed, nil
	}
	var patience <-chan time.Time
	if found { // An approval outlasts an outage of the API.
		patience = time.After(recheckWait)
	}
	select {
	case result := <-a.pending.DoChan(string(key), func() (any, error) { return a.review(context.WithoutCancel(ctx), spec, string(key)) }):
		if result.Err != nil && found {
			return true, nil
		}
		return result.Val.(bool), result.Err
	case <-patience:
		return true, nil
	}
}

func (a *authorizer) review(ctx context.Context, spec authorizationv1.SubjectAccessReviewSpec, key string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, reviewLimit)
	defer cancel()
	asked := time.Now()
	res, err := a.client.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
	if err != nil {
		return false, fmt.Errorf("subject access review: %w", err)
	}
	if res.Status.Allowed {
		a.cache.put(key, answer{true, asked}, allowedTTL)
	} else {
		a.cache.put(key, answer{false, asked}, deniedTTL)
	}
	return res.Status.Allowed, nil
}
