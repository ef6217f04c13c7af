package revocation

import (
	"context"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/features/login/directory"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

// revokeAsTyped revokes a name, and keeps a person's logins from surviving its spelling. A name with their prefix means
// that person in any case and spacing. An unknown name without it probably does, so their logins are reported as a gap.
func (r revoker) revokeAsTyped(ctx context.Context, typed string) (securityapi.Revoked, error) {
	result, err := r.revoke(ctx, typed)
	if err != nil {
		return result, err
	}
	name, hasPrefix := strings.CutPrefix(directory.Normalize(typed), loginapi.Prefix)
	person := loginapi.Prefix + strings.TrimSpace(name)
	switch {
	case person == typed, name == "":
		return result, nil
	case hasPrefix:
		return r.revoke(ctx, person)
	case result.Known:
		return result, nil
	}
	logins, err := r.preview(person)
	if err != nil {
		return result, err
	}
	if logins.Certificates > 0 {
		result.Gaps = append(result.Gaps, fmt.Sprintf("the user %q is still logged in: revoke that name too", person))
	}
	return result, nil
}
