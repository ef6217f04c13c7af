package relay

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// RestoredDigestHeader is on the registry's response for a tag whose content a restore of the cluster has set. It holds the
// digest of that content.
const RestoredDigestHeader = "Tripod-Restored-Digest"

// RestoredDigest asks the peer registry at registryURL for the RestoredDigestHeader of a tag, which is given as
// REGISTRY/PATH:TAG. It returns "" if the tag has none, and an error if the peer does not answer or cannot tell.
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
	if response.StatusCode >= http.StatusInternalServerError || response.StatusCode == http.StatusTooManyRequests {
		return "", fmt.Errorf("look up image %s: %s", tag, response.Status)
	}
	return response.Header.Get(RestoredDigestHeader), nil
}
