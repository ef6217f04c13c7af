//go:build cluster

package backup

import (
	"strings"
	"testing"
)

// restoreDatabaseFromTrash deletes the namespace of a database under writes. Its last rows are in no backup set.
func (s site) restoreDatabaseFromTrash(t *testing.T) {
	const insertRows = `kubectl -n database exec postgres-0 -- sh -c \
		'while /usr/lib/postgresql/15/bin/psql -qAt -c "INSERT INTO acknowledged DEFAULT VALUES RETURNING id"; do :; done' >/root/acknowledged`
	s.operator.Run(t, query+"'DROP TABLE IF EXISTS acknowledged; CREATE TABLE acknowledged (id serial)'")
	awaitWriter := start(t, s.operator, insertRows)
	s.operator.Await(t, "[ $(wc -l </root/acknowledged) -ge 50 ]")
	s.operator.Run(t, "kubectl delete namespace database --timeout=3m")
	awaitWriter()

	t.Log(s.operator.Run(t, "controld backup restore latest -n database --yes 2>&1", "comes out of the trash"))
	s.operator.Await(t, query+"'SELECT id FROM acknowledged' >/root/stored")
	if lost := s.operator.Run(t, "grep -vxFf /root/stored /root/acknowledged || [ $? = 1 ]"); lost != "" {
		t.Errorf("these rows were committed, and are lost: %v", strings.Fields(lost))
	}
	s.operator.AwaitEqual(t, balanced, "t")
	t.Logf("the database has all %s acknowledged rows", s.operator.Run(t, "wc -l </root/acknowledged"))
}
