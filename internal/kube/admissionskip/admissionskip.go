// Package admissionskip lets a cluster administrator's request skip admission plugins that limit a namespace. A restore
// uses it to write objects that are older than those limits, so that it never has to loosen a limit for other users.
package admissionskip

import (
	"context"
	"net/http"
	"slices"
)

// Header has one value for each plugin to skip. The API server refuses it from anyone but a cluster administrator.
const Header = "Tripod-Skip-Admission"

// Plugin is the name of an admission plugin.
type Plugin string

// The plugins that a request can skip.
const (
	LimitRanger   Plugin = "LimitRanger"
	PodSecurity   Plugin = "PodSecurity"
	ResourceQuota Plugin = "ResourceQuota"
	// ServiceAccount is skipped only in a dry run, which then shows what later plugins do with a pod whose account is missing.
	ServiceAccount Plugin = "ServiceAccount"
)

// Plugins lists them all.
var Plugins = []Plugin{LimitRanger, PodSecurity, ResourceQuota, ServiceAccount}

type contextKey struct{}

// With returns a context whose requests also skip the plugins, if their client uses WrapTransport.
func With(ctx context.Context, plugins ...Plugin) context.Context {
	all := slices.Concat(from(ctx), plugins)
	slices.Sort(all)
	return context.WithValue(ctx, contextKey{}, slices.Compact(all))
}

func from(ctx context.Context) []Plugin {
	plugins, _ := ctx.Value(contextKey{}).([]Plugin)
	return plugins
}

// WrapTransport adds Header to the writes whose context comes from With.
func WrapTransport(next http.RoundTripper) http.RoundTripper { return transport{next} }

type transport struct{ next http.RoundTripper }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	plugins := from(r.Context())
	if len(plugins) == 0 || r.Method == http.MethodGet {
		return t.next.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	for _, plugin := range plugins {
		r.Header.Add(Header, string(plugin))
	}
	return t.next.RoundTrip(r)
}

// WrappedRoundTripper lets client-go reach the connection pool.
func (t transport) WrappedRoundTripper() http.RoundTripper { return t.next }
