package standby

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Stop prepares the end of the standby. It releases the protected tables, unless noded runs and keeps them. It needs
// CAP_NET_ADMIN, which the standby itself lacks.
func Stop(dir string) error {
	_, sockets, err := ask(dir, actionStop)
	if isAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer sockets.close()
	owner, err := adoptOwner(sockets, "")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer owner.Close()
	return owner.Release()
}

// isAbsent reports whether an error of call shows that no standby runs.
func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func adoptOwner(sockets socketSet, savedRules string) (*netrules.Owner, error) {
	file, err := sockets.file(tablesSocket)
	if err != nil {
		return nil, err
	}
	owner, err := netrules.AdoptOwner(file, savedRules)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return owner, nil
}
