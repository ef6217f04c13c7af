package localserver

import (
	"fmt"
	"net/url"
	"strings"
)

// RouteOf returns the route in a console link, without its token.
func RouteOf(link string) (string, error) {
	parsed, err := url.Parse(link)
	if err != nil || parsed.Scheme != "http" && !strings.HasPrefix(link, "#") {
		// The error does not quote the link, which may hold a token.
		return "", fmt.Errorf("the argument is not a link to a console: give the whole address in quotes, as in 'http://127.0.0.1:%d/#view=hosts'", DefaultPort)
	}
	route := parsed.EscapedFragment()
	if strings.HasPrefix(route, "token=") {
		_, route, _ = strings.Cut(route, "&")
	}
	return route, nil
}

// DefaultPort is the same for all users, so that a link from one console opens in another.
const DefaultPort = 8470
