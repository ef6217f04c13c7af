// The site's Ceph cluster.

const diskLevel = disk => !disk.up ? 'critical' : disk.in ? 'ok' : 'warning';

function disksPanel(page) {
  const {disks} = page.ceph;
  return panel('disks', 'Disks', null, table({
    id: 'disks', label: 'Disks', rows: matching(disks), keyOf: disk => disk.id, sortBy: 'State', empty: disks ? 'No disks match.' : 'No disks are known.',
    columns: [
      {title: 'OSD', width: 12, value: disk => disk.id, cell: disk => `osd.${disk.id}`},
      {title: 'State', width: 18, value: disk => levelRank(diskLevel(disk)), cell: disk => badge(diskLevel(disk), `${disk.up ? 'Up' : 'Down'}, ${disk.in ? 'in' : 'out'}`)},
      textColumn('Host', 18, 'host', disk => hostLink(page, disk.host)),
      textColumn('Device', 28, 'device'),
      usageColumn('Fill level', 24, 'usage', formatBytes),
    ],
  }));
}

function cephView(page) {
  const {ceph} = page;
  if (!ceph) return [heading('Ceph'), notices(page), missing(page, 'The state of Ceph')];
  if (!ceph.connected) return [heading('Ceph'), notices(page), html('div', {class: 'panel'}, note('This site does not use Ceph.'))];
  const level = ceph.level === 'ok' && isOutdated(page, ceph.checked) ? 'unknown' : ceph.level;
  return [
    heading('Ceph', badge(level, ceph.health || 'The monitors do not answer'), checked(page, ceph.checked)), notices(page),
    html('div', {class: 'panel'}, facts([
      ['Raw space', meter(ceph.usage, formatBytes)],
      ['Disks up', ceph.disks && `${formatCount(ceph.disks.filter(disk => disk.up).length)} / ${formatCount(ceph.disks.length)}`],
      ['Monitors', ceph.monitors?.join(', ')],
    ])),
    ceph.warnings && panel('warnings', 'Warnings', null, html('div', {class: 'text'}, bullets(ceph.warnings))),
    disksPanel(page),
  ];
}
