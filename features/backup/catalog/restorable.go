package catalog

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// FindRestorable is like Find, but fails if the set's manifest is corrupt. A set with other damage may be tried.
func (c Catalog) FindRestorable(ctx context.Context, idOrLatest string) (sitebackup.SetInfo, error) {
	set, err := c.Find(ctx, idOrLatest)
	if err != nil {
		return set, err
	}
	if set.Format == 0 {
		return set, fmt.Errorf("the manifest of backup set %s is corrupt: choose another set from `controld backup list`", set.ID)
	}
	return set, nil
}
