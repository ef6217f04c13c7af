package catalog

import (
	"context"
	"errors"
	"io/fs"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func checkObject(repository string) string { return sitebackup.ChecksDir + "/" + repository + ".json" }

// WriteCheck replaces the result of a repository's last check.
func (c Catalog) WriteCheck(ctx context.Context, repository string, check sitebackup.Check) error {
	if err := validateNames(repository); err != nil {
		return err
	}
	return writeJSON(ctx, c, checkObject(repository), check)
}

// Checks returns the last check of each repository. One that was never checked has no entry, or the zero Check.
func (c Catalog) Checks(ctx context.Context) (map[string]sitebackup.Check, error) {
	repositories, err := c.names(ctx, sitebackup.ChecksDir, ".json")
	if err != nil {
		return nil, err
	}
	checks := map[string]sitebackup.Check{}
	for _, repository := range repositories {
		if checks[repository], err = c.readCheck(ctx, repository); err != nil {
			return nil, err
		}
	}
	return checks, nil
}

func (c Catalog) readCheck(ctx context.Context, repository string) (sitebackup.Check, error) {
	check, err := readJSON[sitebackup.Check](ctx, c, checkObject(repository))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return sitebackup.Check{}, nil
	case errors.Is(err, ErrCorrupt):
		return sitebackup.Check{Damage: "the result of the last check is corrupt: run `controld backup verify`"}, nil
	}
	return check, err
}
