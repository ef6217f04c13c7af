// The volumes, the storage pools, the backups and the trash.

const BACKUP_LEVELS = {failed: 'warning', unsupported: 'warning'};

function fillColumn(page, width) {
  const cell = ({fill}) => !fill ? muted('Not measured') : [
    meter(fill, formatBytes),
    fill.fullAt && html('div', {}, muted(ageOf(page, fill.fullAt) < 0 ? `Full in about ${formatDuration(-ageOf(page, fill.fullAt))}` : 'Expected to be full by now')),
    isOutdated(page, fill.checked) && html('div', {}, checked(page, fill.checked)),
  ];
  return {title: 'Fill level', width, descending: true, value: row => percentOf(row.fill), cell};
}

function backupColumn(page) {
  const cell = ({backup, lastBackup}) => [
    lastBackup ? ago(page, lastBackup) : muted(backup || page.volumes.backupsKnown ? 'Never' : 'Not known'),
    backup && backup !== 'saved' && html('div', {}, badge(BACKUP_LEVELS[backup] ?? 'info', backup === 'failed' ? 'The last attempt failed' : capitalize(backup))),
  ];
  return {title: 'Last good backup', width: 18, value: volume => Date.parse(volume.lastBackup) || 0, cell};
}

// The level also rates the fill level and the backup, so the state alone would not explain its symbol.
const volumeState = volume => badge(volume.level, isProblem(volume.level) && volume.state === 'Bound' ? 'Bound, at risk' : volume.state);

function volumesPanel(page) {
  const {items, more} = page.volumes;
  const rows = matching(items).filter(volume => passes('namespace', volume.namespace) && (!route.problems || isProblem(volume.level)));
  const tools = [valueFilter('namespace', 'Namespace', items?.map(volume => volume.namespace)), filterCheckbox('problems', 'Problems only')];
  return panel('volumes', 'PersistentVolumeClaims', tools, table({
    id: 'volumes', label: 'Volumes', rows, keyOf: objectKey, sortBy: 'State', empty: page.denied?.length && !items ? 'You can see no volumes here.' : emptyText(items, 'volumes'),
    columns: [
      textColumn('Name', 19, 'name'),
      {...stateColumn(13), cell: volumeState},
      textColumn('Namespace', 13, 'namespace', volume => namespaceLink(volume.namespace)),
      textColumn('Class', 9, 'class'),
      numberColumn('Size', 8, 'bytes', formatBytes),
      fillColumn(page, 20), backupColumn(page),
    ],
  }), omitted(more, page.static ? '' : 'Choose a namespace to see more.'));
}

const locationColumn = (page, width) => textColumn('Location', width, 'node', row => row.node ? hostLink(page, row.node) : link({view: 'ceph'}, 'Ceph'));

function poolsPanel(page) {
  const {pools} = page.volumes;
  return pools && panel('pools', 'Storage pools', null, table({
    id: 'pools', label: 'Storage pools', rows: matching(pools), keyOf: pool => `${pool.node}/${pool.name}`, sortBy: 'Fill level', pageSize: 10, empty: 'No pools match.',
    columns: [textColumn('Name', 32, 'name'), locationColumn(page, 30), fillColumn(page, 38)],
  }));
}

function trashPanel(page) {
  const {trash} = page.volumes;
  if (!trash) return page.site && panel('trash', 'Trash', null, note(`The content of the trash is not known${page.static ? '' : ' yet'}.`));
  const rows = matching(trash.items).filter(volume => passes('namespace', volume.namespace));
  return panel('trash', 'Trash', checked(page, trash.checked), table({
    id: 'trash', label: 'Deleted volumes', rows, keyOf: volume => `${objectKey(volume)} ${volume.deleted}`, sortBy: 'Deleted', pageSize: 10, empty: emptyText(trash.items, 'deleted volumes'),
    columns: [textColumn('Name', 32, 'name'), textColumn('Namespace', 22, 'namespace'), numberColumn('Size', 8, 'bytes', formatBytes), locationColumn(page, 20), timeColumn(page, 'Deleted', 18, 'deleted')],
  }), omitted(trash.more), rows.length > 0 && note(withCode('To bring one back, run `controld volume undelete NAME -n NAMESPACE` as root on a peer.')));
}

function backupFacts(page) {
  const {backups} = page.volumes;
  return backups && html('div', {id: 'backups', class: 'panel'}, facts([
    ['Last complete backup of the site', backups.lastGood ? ago(page, backups.lastGood) : badge('warning', 'Never')],
    ['Next backup', backups.next ? formatZonedTime(backups.next) : 'Not scheduled'],
  ]));
}

function volumesView(page) {
  return [heading('Volumes'), notices(page), page.volumes ? [backupFacts(page), volumesPanel(page), trashPanel(page), poolsPanel(page)] : missing(page, 'The state of the volumes')];
}
