package relay

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// RestoredDigestHeader is on the registry's response for a tag in the supply, also on an error. It holds the digest of the
// tag's content if a restore of the cluster has set that, and is otherwise empty.
const RestoredDigestHeader = "Tripod-Restored-Digest"

// RestoredDigest asks the peer registry at registryURL for the RestoredDigestHeader of a tag, which is given as
// REGISTRY/PATH:TAG. It returns "" if no restore has set the tag, and an error if the peer does not answer or cannot tell.
func RestoredDigest(ctx context.Context, peer *http.Client, registryURL, tag string) (string, error) {
	registry, name, _ := strings.Cut(tag, "/")
	path, version, _ := strings.Cut(name, ":")
	target := registryURL + "/v2/" + path + "/manifests/" + version + "?ns=" + url.QueryEscape(registry)
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, target, nil)
	if err != nil {
		return "", err
	}
	response, err := peer.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	isFailing := response.StatusCode >= http.StatusInternalServerError || response.StatusCode == http.StatusTooManyRequests
	if isFailing && len(response.Header.Values(RestoredDigestHeader)) == 0 {
		return "", fmt.Errorf("look up image %s: %s", tag, response.Status)
	}
	return response.Header.Get(RestoredDigestHeader), nil
}
