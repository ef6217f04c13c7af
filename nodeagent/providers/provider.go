package providers

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	config "k8s.io/kubelet/config/v1"
	protocol "k8s.io/kubelet/pkg/apis/credentialprovider/v1"
)

const answerWithin = time.Minute

// Provider is one program. It is safe for concurrent use.
type Provider struct {
	spec    config.CredentialProvider
	program string

	flights singleflight.Group // a hundred pods of one image ask once

	mu      sync.Mutex
	answers map[question]answer
}

// question is what an answer holds for.
type question struct {
	scope protocol.PluginCacheKeyType
	of    string // image or registry
	who   string
}

type answer struct {
	logins map[string]protocol.AuthConfig
	until  time.Time
}

// Account gives a pod's ServiceAccount and a token of it for an audience; nil where the pod has none.
type Account func(ctx context.Context, audience string) (*v1.ServiceAccount, string, error)

// Logins are what a provider has for an image.
type Logins struct {
	ByServer map[string]protocol.AuthConfig
	// For is the account that they are for; nil: they are the node's, for every pod.
	For *v1.ServiceAccount
}

// Failure is the end of a program that did not answer.
type Failure struct {
	err error
	// Said is the beginning of its standard error, for the journal.
	Said string
}

func (f *Failure) Error() string { return f.err.Error() + "; the node's journal has what it said" }
func (f *Failure) Unwrap() error { return f.err }

// Name is that of the program.
func (p *Provider) Name() string { return p.spec.Name }

// Patterns are the registries that it is for.
func (p *Provider) Patterns() []string { return p.spec.MatchImages }

// Ask returns the logins for an image, which is given as REGISTRY/PATH.
func (p *Provider) Ask(ctx context.Context, image string, account Account) (Logins, error) {
	req := protocol.CredentialProviderRequest{TypeMeta: metav1.TypeMeta{APIVersion: p.spec.APIVersion, Kind: "CredentialProviderRequest"}, Image: image}
	var out Logins
	who := ""
	if t := p.spec.TokenAttributes; t != nil {
		var err error
		if out.For, req.ServiceAccountToken, err = account(ctx, t.ServiceAccountTokenAudience); err != nil {
			return Logins{}, err
		}
		if out.For == nil && *t.RequireServiceAccount {
			return Logins{}, nil
		}
		if out.For != nil {
			if req.ServiceAccountAnnotations, err = annotations(out.For, t); err != nil {
				return Logins{}, err
			}
			if who = fmt.Sprintf("%s %q", out.For.UID, req.ServiceAccountAnnotations); t.CacheType == config.TokenServiceAccountTokenCacheType {
				who += req.ServiceAccountToken
			}
		}
	}
	registry, _, _ := strings.Cut(image, "/")
	questions := []question{{protocol.ImagePluginCacheKeyType, image, who}, {protocol.RegistryPluginCacheKeyType, registry, who}, {protocol.GlobalPluginCacheKeyType, "", who}}
	// One run answers all who wait with the same question, also by its failure, and outlives the pod that asked first.
	flight := p.flights.DoChan(image+" "+who, func() (any, error) { return p.answer(context.WithoutCancel(ctx), questions, req) })
	select {
	case r := <-flight:
		out.ByServer = r.Val.(answer).logins
		return out, r.Err
	case <-ctx.Done():
		return Logins{}, ctx.Err()
	}
}

// answer is one that holds for any of the questions, kept or new.
func (p *Provider) answer(ctx context.Context, questions []question, req protocol.CredentialProviderRequest) (answer, error) {
	if a, ok := p.kept(questions); ok {
		return a, nil
	}
	resp, err := p.run(ctx, req)
	if err != nil {
		return answer{}, err
	}
	i := slices.IndexFunc(questions, func(q question) bool { return q.scope == resp.CacheKeyType })
	if i < 0 {
		return answer{}, fmt.Errorf("its cacheKeyType %q is none of Image, Registry, Global", resp.CacheKeyType)
	}
	a := answer{resp.Auth, time.Now().Add(cmp.Or(resp.CacheDuration, p.spec.DefaultCacheDuration).Duration)}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers[questions[i]] = a
	return a, nil
}

func (p *Provider) kept(questions []question) (answer, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.answers, func(_ question, a answer) bool { return !time.Now().Before(a.until) })
	for _, q := range questions {
		if a, ok := p.answers[q]; ok {
			return a, true
		}
	}
	return answer{}, false
}

func annotations(sa *v1.ServiceAccount, t *config.ServiceAccountTokenAttributes) (map[string]string, error) {
	out := map[string]string{}
	for _, key := range slices.Concat(t.RequiredServiceAccountAnnotationKeys, t.OptionalServiceAccountAnnotationKeys) {
		if value, ok := sa.Annotations[key]; ok {
			out[key] = value
		} else if slices.Contains(t.RequiredServiceAccountAnnotationKeys, key) {
			return nil, fmt.Errorf("service account %s lacks the annotation %s", sa.Name, key)
		}
	}
	return out, nil
}

// run asks the program. Errors go to pods' events, which others than the host's admin read, and so have nothing of what it printed.
func (p *Provider) run(ctx context.Context, req protocol.CredentialProviderRequest) (resp protocol.CredentialProviderResponse, err error) {
	in, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	c := exec.CommandContext(ctx, p.program, p.spec.Args...)
	c.Stdin, c.Env, c.WaitDelay = bytes.NewReader(in), os.Environ(), time.Second
	for _, e := range p.spec.Env {
		c.Env = append(c.Env, e.Name+"="+e.Value)
	}
	out, err := c.Output()
	if failed := (*exec.ExitError)(nil); errors.As(err, &failed) {
		return resp, &Failure{errors.Join(err, ctx.Err()), fmt.Sprintf("%.300s", bytes.TrimSpace(failed.Stderr))}
	}
	if err != nil {
		return resp, err
	}
	if json.Unmarshal(out, &resp) != nil || resp.Kind != "CredentialProviderResponse" || resp.APIVersion != req.APIVersion {
		return resp, fmt.Errorf("its answer is no CredentialProviderResponse of %s", req.APIVersion)
	}
	return resp, nil
}
