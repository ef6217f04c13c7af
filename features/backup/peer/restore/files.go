package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

func (d destinationReader) withFiles(ctx context.Context, query sitebackup.FileQuery, use func(*restic.Files) error) error {
	return d.withSession(ctx, func(s *access.Session) error {
		set, err := s.FindRestorable(ctx, query.Set)
		if err != nil {
			return err
		}
		data, err := savedData(set, sitebackup.Claim{Namespace: query.Namespace, Name: query.PVC})
		if err != nil {
			return err
		}
		files, err := s.Restic(data.Repository).OpenFiles(ctx, data.Snapshot)
		if err != nil {
			return err
		}
		return use(files)
	})
}

func savedData(set sitebackup.SetInfo, claim sitebackup.Claim) (sitebackup.Data, error) {
	i := slices.IndexFunc(set.Volumes, func(v sitebackup.Volume) bool { return v.Claim == claim })
	if i < 0 {
		return sitebackup.Data{}, fmt.Errorf("set %s has no PVC %s: see `controld backup list %[1]s`", set.ID, claim.Key())
	}
	if v := set.Volumes[i]; v.Outcome != sitebackup.Saved {
		return sitebackup.Data{}, fmt.Errorf("set %s lacks the data of PVC %s (%s): choose another set from `controld backup list`", set.ID, claim.Key(), v.Outcome)
	}
	return set.Volumes[i].Data, nil
}

func (m *Manager) serveFiles(w http.ResponseWriter, r *http.Request) {
	serveStream(m, sitebackup.FilesRoute, w, r, func(query sitebackup.FileQuery, out io.Writer) error {
		lines := json.NewEncoder(out)
		return m.sets.withFiles(r.Context(), query, func(files *restic.Files) error {
			return files.List(r.Context(), query.Path, func(file sitebackup.File) error { return lines.Encode(file) })
		})
	})
}

func (m *Manager) serveFile(w http.ResponseWriter, r *http.Request) {
	serveStream(m, sitebackup.FileRoute, w, r, func(query sitebackup.FileQuery, out io.Writer) error {
		return m.sets.withFiles(r.Context(), query, func(files *restic.Files) error { return files.Dump(r.Context(), query.Path, out) })
	})
}
