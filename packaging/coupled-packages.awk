# This program reads `apt-cache dumpavail`, and prints the packages of a default installation that must be upgraded
# together with the .deb files named in the environment variable FILES. For example, libpam-systemd depends on one exact
# version of systemd. If a bundle had only the newer systemd, apt would remove libpam-systemd to install it.
BEGIN {
  split(ENVIRON["FILES"], files)
  for (i in files) { sub(/_.*/, "", files[i]); bundled[files[i]] }
  # Installers and cloud images add these packages, whatever their priority.
  installed = "openssh-server,sudo,initramfs-tools,grub-common,cryptsetup,mdadm,multipath-tools,eject,uuid-runtime," \
    "systemd-timesyncd,systemd-resolved,libnss-myhostname,libnss-resolve,ubuntu-minimal,ubuntu-standard,ubuntu-server"
}
/^Package: / { name = $2; source[name] = name }
/^Source: / { source[name] = $2 }
/^Priority: (required|important|standard)$/ { installed = installed "," name }
/^(Pre-)?Depends: / { depends[name] = depends[name] "," value() }
/^Recommends: / { recommends[name] = value() }
/^Breaks: / { breaks[name] = value() }

function value() { return substr($0, length($1) + 2) }

# target returns the first package that a relation such as " a:any (= 1) | b" names.
function target(relation) {
  sub(/^ +/, "", relation); sub(/[ :(|].*/, "", relation)
  return relation
}

END {
  length_of_queue = split(installed, queue, ",")
  for (position = 1; position <= length_of_queue; position++) {
    name = target(queue[position])
    if (!(name in source) || name in by_default) continue
    by_default[name]
    split(depends[name] "," recommends[name], relations, ",")
    for (i in relations) queue[++length_of_queue] = relations[i]
  }
  for (name in by_default) {
    split(depends[name], relations, ",")
    for (i in relations) {
      other = target(relations[i])
      # An upper bound on another source package, such as python3 (<< 3.12), holds for the whole release.
      if (other in bundled && (relations[i] ~ /\(=/ || relations[i] ~ /\(</ && source[other] == source[name])) coupled[name]
    }
  }
  for (name in bundled) {
    split(breaks[name], relations, ",")
    for (i in relations) {
      other = target(relations[i])
      if (other in by_default && relations[i] ~ /\(</ && source[other] == source[name]) coupled[other]
    }
  }
  if ("chrony" in bundled) delete coupled["systemd-timesyncd"] # The two packages conflict.
  for (name in coupled) if (!(name in bundled)) print name
}
