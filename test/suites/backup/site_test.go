//go:build cluster

package backup

import (
	"fmt"
	"testing"
)

const applicationVersion = "kubectl get configmap web -o jsonpath={.data.version}"

const (
	postgresProgram = "kubectl -n database exec postgres-0 -- /usr/lib/postgresql/15/bin/"
	query           = postgresProgram + "psql -At -c "
	// transactions prints one line for each transaction that pgbench has committed.
	transactions = query + "'SELECT mtime, tid, aid, delta FROM pgbench_history'"
	// balanced prints t unless a transaction is only partly there. Each adds the same amount to all four tables.
	balanced = query + `'SELECT sum(delta) = ALL (SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(tbalance) FROM pgbench_tellers
		UNION SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_history'`
)

// backUpDatabase backs the site up under pgbench. Hosts can get PostgreSQL's image only from the supply.
func (s site) backUpDatabase(t *testing.T, d destination) {
	s.useDestination(t, d, noSchedule)
	s.startWriter(t)
	s.shareFile(t, "checksum", s.writeRandom(t, 1))
	s.operator.Run(t, "kubectl create configmap web --from-literal version=first --dry-run=client -o yaml | install -D -m 644 /dev/stdin /var/lib/controld/applications/web.yaml")
	s.operator.AwaitEqual(t, applicationVersion, "first")
	s.Local(t, `packaging/images/build "$TRIPOD_FILES" postgres`)
	s.operator.Run(t, "controld supply add --unsigned /srv/files/postgres.tar; kubectl apply -f /srv/files/database.yaml")
	s.Local(t, `rm "$TRIPOD_FILES/postgres.tar"`)
	s.operator.Await(t, query+`"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'pgbench'"`)
	s.operator.Run(t, postgresProgram+"pgbench --initialize --quiet")
	start(t, s.operator, "exec "+postgresProgram+"pgbench --no-vacuum --client 4 --rate 100 --time 600")
	awaitMoreTransactions := func() {
		count := s.operator.Run(t, query+"'SELECT count(*) FROM pgbench_history'")
		s.operator.AwaitEqual(t, query+"'SELECT count(*) > 300 + "+count+" FROM pgbench_history'", "t")
	}

	awaitMoreTransactions()
	s.shareFile(t, "committed", s.operator.Run(t, transactions))
	set := s.backUp(t)
	awaitMoreTransactions()
	expectOneInstant(t, set, "database/data-postgres-0", "database/wal-postgres-0")
	if len(set.MissingHosts) > 0 {
		t.Errorf("got no configuration files of %v, want those of all hosts", set.MissingHosts)
	}
}

// restoreSite loses all hosts of the cluster, and restores it on two hosts with other names and addresses.
func (s site) restoreSite(t *testing.T, d destination) {
	for _, h := range s.Nodes() {
		h.Kill(t)
	}
	s.Local(t, `mkdir -p "$TRIPOD_FILES/bundle"; tar -xf "$1" -C "$TRIPOD_FILES/bundle" --strip-components 1`, s.Bundle(t))
	s.operator.Run(t, "/srv/files/bundle/setup; apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io controld kubectl")
	s.shareFile(t, "settings", d.start(t)) // The set has the other settings.
	s.operator.Run(t, configureScript)
	// The supply has a mount of its own, as on a separate disk, and an earlier restore was killed.
	s.operator.Run(t, "cd /var/lib/controld; mkdir -p supply .restore-killed/data; mountpoint -q supply || mount --bind supply supply")
	restore := "umask 077; controld backup restore " + s.sets(t)[0].ID + " --site --yes --vip $NET.9 --recovery-key " + recoveryKey
	s.operator.Run(t, restore+" --dry-run; test ! -e /var/lib/controld/peer.json")
	t.Log(s.operator.Run(t, restore+" 2>&1", "--take-over"))
	s.operator.AwaitEqual(t, "find /var/lib/controld -maxdepth 1 -name '.restore-*'", "")
	s.worker.JoinNode(t, s.operator)
	s.operator.Await(t, "kubectl label node "+s.worker.Name()+" "+dataLabel)
}

func (s site) checkRestoredSite(t *testing.T) {
	s.operator.Await(t, query+"'SELECT 1'")
	s.operator.Run(t, "kubectl -n database logs postgres-0", "automatic recovery in progress")
	s.operator.AwaitEqual(t, "kubectl -n database get pod postgres-0 -o jsonpath={..restartCount}", "0")
	if lost := s.operator.Run(t, transactions+" >/root/restored; grep -vxFf /root/restored /srv/files/committed || [ $? = 1 ]"); lost != "" {
		t.Errorf("these transactions were committed before the backup, and are lost:\n%s", lost)
	}
	if got := s.operator.Run(t, balanced); got != "t" {
		t.Errorf("got %q for the comparison of the balances with the history, want t", got)
	}
	s.operator.Run(t, postgresProgram+"pg_amcheck --install-missing --heapallindexed --parent-check postgres")
	s.awaitWrites(t)
	s.operator.Run(t, inWriter+"'sha256sum </data/random' | diff - /srv/files/checksum")
	s.operator.AwaitEqual(t, "kubectl get nodes -o name", "node/"+s.worker.Name())
	for _, h := range s.Nodes() {
		s.operator.Run(t, "cat /var/lib/controld/restored-hosts/"+h.Name()+"/etc/noded/noded.yaml", "evictionHard")
	}
	s.operator.Run(t, "cat /var/lib/controld/restored-hosts/"+s.Host(1).Name()+"/etc/controld/controld.yaml", "backupKeep: 100")
	s.operator.Run(t, "controld config", "backupKeep: 100")
}

// upgradeApplication checks that an application without a package was not pruned, and can still be changed.
func (s site) upgradeApplication(t *testing.T) {
	s.operator.Run(t, applicationVersion, "first")
	s.operator.Run(t, "cd /var/lib/controld; mv restored-applications/web.yaml applications/; sed -i s/first/second/ applications/web.yaml")
	s.operator.AwaitEqual(t, applicationVersion, "second")

	// A version's Jobs are held back until the operator ends the hold.
	const addJob = "cd /var/lib/controld/applications; kubectl create job %[1]s --image absent.example/job:1 --dry-run=client -o yaml >.job; " +
		"mv .job %[1]s.yaml"
	const suspended = "kubectl get job %s -o jsonpath={.spec.suspend}"
	s.operator.Run(t, fmt.Sprintf(addJob, "held"))
	s.operator.AwaitEqual(t, fmt.Sprintf(suspended, "held"), "true")
	s.operator.Run(t, "controld applications end-hold --yes", "run their Jobs and hooks")
	s.operator.Run(t, fmt.Sprintf(addJob, "released"))
	s.operator.AwaitEqual(t, fmt.Sprintf(suspended, "released"), "false")
	s.operator.AwaitEqual(t, fmt.Sprintf(suspended, "held"), "true")
	s.operator.Run(t, "controld applications remove --yes held; controld applications remove --yes released")
}

// takeOverDestination checks that the restored cluster writes backups, but only once the operator says so.
func (s site) takeOverDestination(t *testing.T) {
	s.operator.ExpectFailure(t, "controld status", "--take-over")
	s.operator.ExpectFailure(t, createCommand, "--take-over")
	s.operator.Run(t, "controld backup init --take-over --recovery-key "+recoveryKey)
	expectOneInstant(t, s.backUp(t), "database/data-postgres-0", "database/wal-postgres-0")
	s.operator.Run(t, "controld backup verify latest")
}
