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

const execTimeout = time.Minute

// Provider is one credential provider plugin. It is safe for concurrent use.
type Provider struct {
	spec           config.CredentialProvider
	executablePath string

	inFlightRequests singleflight.Group // concurrent requests for one image run the plugin once

	mu    sync.Mutex
	cache map[cacheKey]cacheEntry
}

// cacheKey identifies the scope in which cached credentials are valid.
type cacheKey struct {
	scope           protocol.PluginCacheKeyType
	imageOrRegistry string // image or registry
	identity        string
}

type cacheEntry struct {
	credentials map[string]protocol.AuthConfig
	expiresAt   time.Time
}

// Account returns a pod's ServiceAccount and a token for the audience. The ServiceAccount is nil if the pod has none.
type Account func(ctx context.Context, audience string) (*v1.ServiceAccount, string, error)

// Logins holds the registry credentials that a provider returned for an image.
type Logins struct {
	ByServer map[string]protocol.AuthConfig
	// For is the ServiceAccount that owns the credentials. nil means node credentials, which any pod may use.
	For *v1.ServiceAccount
}

// Failure is the error for a plugin that exited unsuccessfully or timed out.
type Failure struct {
	err error
	// Said is the beginning of the plugin's standard error, for logging.
	Said string
}

func (f *Failure) Error() string { return f.err.Error() + "; the node's journal has its error output" }
func (f *Failure) Unwrap() error { return f.err }

// Name returns the name of the plugin's executable.
func (p *Provider) Name() string { return p.spec.Name }

// Patterns returns the provider's matchImages patterns.
func (p *Provider) Patterns() []string { return p.spec.MatchImages }

// Credentials returns the credentials for an image, which is given as REGISTRY/PATH.
func (p *Provider) Credentials(ctx context.Context, image string, account Account) (Logins, error) {
	req := protocol.CredentialProviderRequest{TypeMeta: metav1.TypeMeta{APIVersion: p.spec.APIVersion, Kind: "CredentialProviderRequest"}, Image: image}
	var out Logins
	identity := ""
	if t := p.spec.TokenAttributes; t != nil {
		var err error
		if out.For, req.ServiceAccountToken, err = account(ctx, t.ServiceAccountTokenAudience); err != nil {
			return Logins{}, err
		}
		if out.For == nil && *t.RequireServiceAccount {
			return Logins{}, nil
		}
		if out.For != nil {
			if req.ServiceAccountAnnotations, err = serviceAccountAnnotations(out.For, t); err != nil {
				return Logins{}, err
			}
			if identity = fmt.Sprintf("%s %q", out.For.UID, req.ServiceAccountAnnotations); t.CacheType == config.TokenServiceAccountTokenCacheType {
				identity += req.ServiceAccountToken
			}
		}
	}
	registry, _, _ := strings.Cut(image, "/")
	keys := []cacheKey{{protocol.ImagePluginCacheKeyType, image, identity}, {protocol.RegistryPluginCacheKeyType, registry, identity}, {protocol.GlobalPluginCacheKeyType, "", identity}}
	// Concurrent identical requests share one execution, including its error. It continues if the first caller cancels.
	flight := p.inFlightRequests.DoChan(image+" "+identity, func() (any, error) { return p.getOrFetchCredentials(context.WithoutCancel(ctx), keys, req) })
	select {
	case r := <-flight:
		out.ByServer = r.Val.(cacheEntry).credentials
		return out, r.Err
	case <-ctx.Done():
		return Logins{}, ctx.Err()
	}
}

// getOrFetchCredentials returns the cached entry for any of the keys, or runs the plugin and caches its response.
func (p *Provider) getOrFetchCredentials(ctx context.Context, keys []cacheKey, req protocol.CredentialProviderRequest) (cacheEntry, error) {
	if a, ok := p.lookupCache(keys); ok {
		return a, nil
	}
	resp, err := p.execPlugin(ctx, req)
	if err != nil {
		return cacheEntry{}, err
	}
	i := slices.IndexFunc(keys, func(q cacheKey) bool { return q.scope == resp.CacheKeyType })
	if i < 0 {
		return cacheEntry{}, fmt.Errorf("the response's cacheKeyType %q is not Image, Registry or Global", resp.CacheKeyType)
	}
	a := cacheEntry{resp.Auth, time.Now().Add(cmp.Or(resp.CacheDuration, p.spec.DefaultCacheDuration).Duration)}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache[keys[i]] = a
	return a, nil
}

func (p *Provider) lookupCache(keys []cacheKey) (cacheEntry, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.cache, func(_ cacheKey, a cacheEntry) bool { return !time.Now().Before(a.expiresAt) })
	for _, q := range keys {
		if a, ok := p.cache[q]; ok {
			return a, true
		}
	}
	return cacheEntry{}, false
}

func serviceAccountAnnotations(sa *v1.ServiceAccount, t *config.ServiceAccountTokenAttributes) (map[string]string, error) {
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

// execPlugin executes the plugin. Error messages omit its output, because they appear in pod events, which users other than
// the host's administrator can read.
func (p *Provider) execPlugin(ctx context.Context, req protocol.CredentialProviderRequest) (resp protocol.CredentialProviderResponse, err error) {
	in, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	ctx, cancel := context.WithTimeout(ctx, execTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, p.executablePath, p.spec.Args...)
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
		return resp, fmt.Errorf("the output is not a CredentialProviderResponse of %s", req.APIVersion)
	}
	return resp, nil
}
