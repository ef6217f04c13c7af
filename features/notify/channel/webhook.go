package channel

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
)

// webhookBody adds the message's text, which chat servers show.
type webhookBody struct {
	notify.Message
	Title string `json:"title"`
	Text  string `json:"text"`
}

// chatMarkup keeps users' text from mentioning people, and from becoming a link with another label, in a chat.
var chatMarkup = strings.NewReplacer("@", "@\u200b", "<", "<\u200b", "](", "]\u200b(")

func sendWebhook(ctx context.Context, c peer.WebhookConfig, m notify.Message) error {
	address, err := readSecret("urlFile", c.URLFile)
	if err != nil {
		return err
	}
	roots, err := readRoots(c.CAFile)
	if err != nil {
		return err
	}
	body, err := json.Marshal(webhookBody{Message: m, Title: m.Title(), Text: chatMarkup.Replace(m.Text())})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSpace(address), bytes.NewReader(body))
	if err != nil || request.URL.Host == "" || request.URL.Scheme != "https" && request.URL.Scheme != "http" {
		return errors.New("urlFile does not hold one URL that begins with https:// or http://") // err would quote the URL.
	}
	request.Header.Set("Content-Type", "application/json")
	client := http.Client{
		Timeout:       timeout,
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if err != nil {
		return fmt.Errorf("webhook %s: %w", request.URL.Host, err)
	}
	defer response.Body.Close()
	switch code := response.StatusCode; {
	case code/100 == 2:
		return nil
	case code == http.StatusBadRequest, code == http.StatusRequestEntityTooLarge, code == http.StatusUnprocessableEntity:
		return fmt.Errorf("webhook %s: %w: %d %s", request.URL.Host, notify.ErrRejected, code, http.StatusText(code))
	case code/100 == 3:
		return fmt.Errorf("webhook %s: the answer is a redirect (%d), which is not followed", request.URL.Host, code)
	default: // The body may quote the URL.
		return fmt.Errorf("webhook %s: the answer is %d %s", request.URL.Host, code, http.StatusText(code))
	}
}
