package providers

import "context"

// Ask is the former name of Credentials.
//
// Deprecated: Use [Provider.Credentials].
func (p *Provider) Ask(ctx context.Context, image string, account Account) (Logins, error) {
	return p.Credentials(ctx, image, account)
}
