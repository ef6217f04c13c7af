package splice

import (
	"context"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	auditapi "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
)

// Format is how items are to be encoded.
type Format struct {
	MediaType  string
	Version    schema.GroupVersion
	APIVersion string // Version as text
	Name       string // identifies the combination of MediaType, Version and Conversion
	Conversion Conversion
	// RowObject is the format of the object in each row of a table. It is nil if the items are not rows with objects.
	RowObject *Format
}

func newFormat(mediaType string, version schema.GroupVersion, conversion Conversion) *Format {
	f := &Format{MediaType: mediaType, Version: version, APIVersion: version.String(), Conversion: conversion}
	f.Name = mediaType + " " + f.APIVersion + string(conversion)
	switch conversion {
	case Table:
		f.RowObject = newFormat(mediaType, version, Metadata)
	case TableWithObjects:
		f.RowObject = newFormat(mediaType, version, "")
	}
	return f
}

// Items supplies the encoded items of a list. Repeated calls for an item must return the same bytes, except
// for the rows of a table, which are requested once.
type Items interface {
	Len() int
	// Size returns the number of bytes that Append appends for item i.
	Size(i int, format *Format) (int, error)
	Append(b []byte, i int, format *Format) ([]byte, error)
}

type writerKey struct{}

// writerOf returns nil unless the request of ctx lists resource, and its response can still get items.
func writerOf(ctx context.Context, resource schema.GroupResource) *writer {
	w, ok := ctx.Value(writerKey{}).(*writer)
	if !ok || w.items != nil || w.info.APIGroup != resource.Group || w.info.Resource != resource.Resource {
		return nil
	}
	return w
}

// SetItems registers items for the response to the request of ctx. If it returns true, the caller must return an empty
// list.
func SetItems(ctx context.Context, resource schema.GroupResource, items Items) bool {
	w := writerOf(ctx, resource)
	if w == nil || acceptsOnlyYAML(w.request) {
		return false
	}
	convertible, ok := items.(ConvertibleItems)
	if w.conversion != "" && !ok {
		return false
	}
	if w.conversion.IsTable() {
		items = convertible.Rows()
	}
	w.items = items
	return items != nil
}

// Middleware enables splicing for eligible list requests. It belongs between authorization and the API handlers.
func Middleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, ok := request.RequestInfoFrom(r.Context())
		if !ok || !info.IsResourceRequest || info.Verb != "list" || info.Subresource != "" || !canSplice(r) {
			next.ServeHTTP(w, r)
			return
		}
		s := &writer{ResponseWriter: w, request: r, info: info, conversion: requestedConversion(r)}
		next.ServeHTTP(responsewriter.WrapForHTTP1Or2(s), r.WithContext(context.WithValue(r.Context(), writerKey{}, s)))
		if s.buffering {
			s.abort(errNotEmptyList)
		}
	})
}

// MayBeIndented reports whether upstream may indent a JSON response to r.
func MayBeIndented(r *http.Request) bool {
	agent := r.UserAgent()
	return strings.Contains(r.URL.RawQuery, "pretty") && r.URL.Query().Has("pretty") ||
		strings.HasPrefix(agent, "curl") || strings.HasPrefix(agent, "Wget") || strings.HasPrefix(agent, "Mozilla/5.0")
}

// ResponseIsAudited reports whether the audit log records the object that upstream encodes in response to r.
func ResponseIsAudited(r *http.Request) bool {
	a := audit.AuditContextFrom(r.Context())
	return a.Enabled() && a.GetEventLevel().GreaterOrEqual(auditapi.LevelRequestResponse)
}

// canSplice reports whether the form of the items is known in every response that r may get.
func canSplice(r *http.Request) bool {
	if ResponseIsAudited(r) || MayBeIndented(r) {
		return false
	}
	if requestedConversion(r) != "" || acceptsOnlyYAML(r) {
		return true
	}
	for clause := range strings.SplitSeq(r.Header.Get("Accept"), ",") {
		mediaType, parameters, _ := strings.Cut(strings.TrimSpace(clause), ";")
		if parameters = strings.TrimSpace(parameters); parameters != "" && (!strings.HasPrefix(parameters, "q=") || strings.Contains(parameters, ";")) {
			return false
		}
		switch mediaType {
		case "", "*/*", runtime.ContentTypeJSON, runtime.ContentTypeProtobuf, runtime.ContentTypeCBOR:
		default:
			return false
		}
	}
	return true
}
