// Polls and displays the status of the members twice a second.
const find = (selector, within = document) => within.querySelector(selector)

/** Lag, in log entries, at which a progress bar is empty. */
const barEntries = 50

/** Last reported status of each member, kept so that stopped members can still be displayed. */
const members = new Map()

function roleLabel({ state, role, leader }) {
  if (state !== 'running') return state
  if (role === 'leader') return 'leader'
  return leader === undefined ? 'looking for a leader' : 'follower'
}

function getCard(id) {
  const existing = find(`#member-${id}`)
  if (existing) return existing
  const card = find('#member').content.cloneNode(true).firstElementChild
  card.id = `member-${id}`
  find('h3 span', card).textContent = id
  find('button', card).addEventListener('click', async () => {
    await fetch(`/members/${id}/${members.get(id).state === 'stopped' ? 'start' : 'stop'}`, {
      method: 'POST',
    })
    await refresh()
  })
  find('#members').append(card)
  return card
}

function renderMember(member, newest) {
  const { id, state, applied } = member
  const card = getCard(id)
  const behind = newest - (applied ?? 0)
  const lag = behind > 0 ? `${behind} behind` : 'up to date'
  card.dataset.role = roleLabel(member)
  find('.role', card).textContent = roleLabel(member)
  find('.bar div', card).style.width = `${100 * Math.max(0, 1 - behind / barEntries)}%`
  find('.progress', card).textContent =
    applied === undefined ? 'No status yet' : `Applied index ${applied}, ${lag}`
  find('button', card).textContent = `${state === 'stopped' ? 'Start' : 'Stop'} member ${id}`
}

/** Moves the form's selection away from a member that has stopped. */
function renderTargets() {
  const select = find('[name=member]')
  for (const option of select.options) option.disabled = members.get(Number(option.value)).state === 'stopped'
  const available = [...select.options].find(({ disabled }) => !disabled)
  if (select.selectedOptions[0].disabled && available) available.selected = true
  for (const button of document.querySelectorAll('[type=submit], #writes button'))
    button.disabled = !available
}

function summarize(statuses) {
  const stopped = statuses.filter(({ state }) => state === 'stopped').length
  if (stopped > 1) return 'No quorum: writes fail until at least two members are running.'
  const leader = statuses.find((member) => roleLabel(member) === 'leader')
  if (leader === undefined) return 'No leader. An election takes one or two seconds.'
  return `Member ${leader.id} is the leader.${stopped === 1 ? ' One member is stopped, but the other two form a quorum.' : ''}`
}

/** The members on which each key has been seen. Nothing deletes keys, so one that disappears has expired. */
const seenOn = new Map()

function renderValue(cell, { value, expireAt }) {
  cell.textContent = value
  if (expireAt === undefined) return
  const seconds = Math.ceil((expireAt - Date.now()) / 1000)
  const note = document.createElement('small')
  note.textContent = seconds > 0 ? `expires in ${seconds} s` : 'expiry not applied yet'
  cell.append(note)
}

function renderValues(statuses) {
  const copies = statuses.map(({ values = [] }) => new Map(values))
  for (const [at, copy] of copies.entries())
    for (const key of copy.keys()) seenOn.set(key, new Set(seenOn.get(key)).add(at))
  const rows = [...seenOn].map(([key, seen]) => {
    const row = document.createElement('tr')
    const header = document.createElement('th')
    header.scope = 'row'
    header.textContent = key
    row.append(header)
    for (const [at, copy] of copies.entries()) {
      const cell = row.insertCell()
      renderValue(cell, copy.get(key) ?? { value: seen.has(at) ? '(expired)' : '–' })
      if (!copy.has(key) || statuses[at].state !== 'running') cell.className = 'old'
    }
    return row
  })
  find('#values').replaceChildren(...rows)
}

async function refresh() {
  for (const member of await (await fetch('/members')).json()) {
    const { applied, values } = members.get(member.id) ?? {}
    members.set(member.id, { applied, values, ...member })
  }
  const statuses = [...members.values()]
  const newest = Math.max(...statuses.map(({ applied = 0 }) => applied))
  for (const member of statuses) renderMember(member, newest)
  renderTargets()
  const summary = summarize(statuses)
  // Update only on a change, because screen readers announce every update.
  if (find('#summary').textContent !== summary) find('#summary').textContent = summary
  renderValues(statuses)
}

/** Sends a write. The outcome is `written`, `rejected` or `unknown`. A retry with the same `id` is safe. */
async function write({ key, value, member, ...query }) {
  const path = `/members/${member}/keys/${encodeURIComponent(key)}?${new URLSearchParams(query)}`
  return await (await fetch(path, { method: 'PUT', body: value })).json()
}

const outcomeLabels = {
  written: 'Written: durable on a quorum.',
  rejected: 'Rejected: this attempt had no effect. Retry on this or another member.',
  unknown: 'Unknown: the write may have committed, or may commit later.',
}

/** Sends a write and displays its outcome in `item`. */
async function submitWrite(change, item, isRetry = false) {
  const title = document.createElement('strong')
  title.textContent = 'Writing …'
  item.className = ''
  item.replaceChildren(title, ` ${change.key} = ${change.value}, through member ${change.member} `)
  const { outcome: reported = 'unknown' } = await write(change)
  // A rejected retry says nothing about the first attempt, which may still commit.
  const outcome = isRetry && reported === 'rejected' ? 'unknown' : reported
  item.className = outcome
  title.textContent = outcomeLabels[outcome]
  if (outcome !== 'unknown') return
  const retryButton = document.createElement('button')
  retryButton.textContent = 'Retry (applied at most once)'
  retryButton.addEventListener('click', () =>
    submitWrite({ ...change, member: find('[name=member]').value }, item, true),
  )
  item.append(retryButton)
}

find('form').addEventListener('submit', (event) => {
  event.preventDefault()
  const item = document.createElement('li')
  find('#writes').prepend(item)
  void submitWrite({ ...Object.fromEntries(new FormData(event.target)), id: crypto.randomUUID() }, item)
})

/** Increments the counter through the first running member. */
async function count() {
  const target = [...members.values()].find(({ state }) => state === 'running')
  if (!find('#count').checked || target === undefined) return
  const last = new Map(target.values).get('count')?.value ?? 0
  await write({ key: 'count', value: Number(last) + 1, member: target.id })
}

async function repeat(work) {
  await work().catch(() => {
    find('#summary').textContent = 'No response from start.ts. Check that it is still running.'
  })
  setTimeout(repeat, 500, work)
}

void repeat(refresh)
void repeat(count)
