#!/bin/sh
# serve.sh ROOT URLS runs the slapd that is unpacked in ROOT, with the files of the current directory.
set -eu
root=$1
LD_LIBRARY_PATH=$(dirname "$root"/usr/lib/*/libslapi*.so.* | head -1)
export LD_LIBRARY_PATH
# As in Active Directory, a bind with a name and an empty password succeeds. People cannot read the groups.
cat >slapd.conf <<END
include $root/etc/ldap/schema/core.schema
include $root/etc/ldap/schema/cosine.schema
include $root/etc/ldap/schema/nis.schema
modulepath $root/usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
loglevel 0
TLSCertificateFile $PWD/server.crt
TLSCertificateKeyFile $PWD/server.key
allow bind_anon_dn
database mdb
directory $PWD/data
dbnosync
suffix dc=example,dc=com
rootdn cn=root,dc=example,dc=com
overlay ppolicy
ppolicy_default cn=policy,dc=example,dc=com
access to attrs=userPassword by anonymous auth
access to * by dn.exact=cn=search,dc=example,dc=com read by anonymous read
END
if [ ! -d data ]; then
  mkdir data
  "$root/usr/sbin/slapd" -T add -q -f slapd.conf -l people.ldif
fi
ulimit -n 1024 # slapd allocates memory for each possible descriptor.
exec "$root/usr/sbin/slapd" -d none -f slapd.conf -h "$2"
