/** Packs BullMQ's jobs into a chunk, which stays in Redis until Tuplet has them. */
import { randomUUID } from 'node:crypto';
import type { Redis } from 'ioredis';

/**
 * The hash in Redis with the chunk, its token and target, and the name of this Redis in the
 * receipts.
 */
export const moveKey = 'tuplet-move';

/** A queue's lists and sorted sets, in the order of the move. `paused` is from BullMQ 5. */
export const sets = [
  'active',
  'wait',
  'paused',
  'prioritized',
  'delayed',
  'waiting-children',
  'failed',
  'repeat',
] as const;
export type SetName = (typeof sets)[number];

/** A hash of Redis: names and values in turn. */
export type Pairs = readonly string[];

export interface PackedJob {
  readonly queue: string;
  readonly id: string;
  readonly state: 'wait' | 'prioritized' | 'delayed' | 'waiting-children' | 'failed';
  /** Its score in a sorted set, or its place among the waiting jobs. */
  readonly score: string;
  /** The number of its ancestors in the unit. */
  readonly depth: number;
  readonly hash: Pairs;
  readonly logs?: readonly string[];
  readonly dependencies?: readonly string[];
  readonly processed?: Pairs;
  readonly failed?: Pairs;
  readonly unsuccessful?: readonly string[];
  /** Remaining time of its deduplication id, in ms, or -1 until the job ends. */
  readonly deduplicationMs?: number;
}

export interface PackedScheduler {
  readonly queue: string;
  readonly id: string;
  readonly at: string;
  readonly hash: Pairs;
}

/** What must move together: a job, a flow, or a scheduler with its next job. */
export interface Unit {
  readonly jobs?: readonly PackedJob[];
  readonly scheduler?: PackedScheduler;
}

export interface Chunk {
  readonly token: string;
  readonly units: readonly Unit[];
}

/** Why a job or a scheduler stays in Redis. */
export type Blocker = 'running' | 'large' | 'legacy' | 'other queue' | 'follower' | 'damaged';

/** Where to find the jobs for a new chunk. */
export interface Wanted {
  readonly queue: string;
  readonly set: SetName;
  /** Number of members of the set that are known to stay. */
  readonly skip: number;
  /** All queues that are moved. */
  readonly queues: readonly string[];
  readonly bytesMax: number;
}

/** How many members of a set the script has examined, and why some of them stay. */
export interface Scanned {
  readonly count: number;
  readonly blockers: readonly Blocker[];
}

export interface Packed {
  readonly chunk: Chunk | undefined;
  /** Undefined if the chunk is an older one. */
  readonly scanned?: Scanned;
}

/**
 * Returns the chunk in transit. If there is none, or its token is `delivered`, packs a new one.
 * `known` is not sent again. `target` identifies the space: no other one gets the chunk.
 */
export async function pack(
  redis: Redis,
  target: string,
  delivered: string,
  known: Chunk | undefined,
  wanted: Wanted | undefined,
): Promise<Packed> {
  const args = [delivered, known?.token ?? '', randomUUID(), JSON.stringify(wanted ?? {})];
  const answer = await redis.eval(script, 1, moveKey, ...args, target);
  if (answer === null)
    throw new Error(
      `jobs are under way to another space. Let that move end, or repeat it with its --to and --space. If that space no longer exists, run in Redis: HDEL ${moveKey} target`,
    );
  const [token, units, count, blockers] = answer as [string, string, number?, Blocker[]?];
  const chunk =
    token === '' ? undefined : token === known?.token ? known : { token, units: JSON.parse(units) };
  return count === undefined ? { chunk } : { chunk, scanned: { count, blockers: blockers ?? [] } };
}

/** A script blocks Redis, so a chunk is closed at this number of jobs or bytes. */
const chunkJobsMax = 90;
const chunkBytesMax = 1_000_000;

// The hash field keeps its old name `parcel`, so that an older version's move can be resumed.
const script = `
local call = redis.call
local token = call('HGET', KEYS[1], 'token')
if (call('HGET', KEYS[1], 'target') or ARGV[5]) ~= ARGV[5] then return false end
if token and token ~= ARGV[1] then
  call('HSET', KEYS[1], 'target', ARGV[5])
  return {token, token == ARGV[2] and '' or call('HGET', KEYS[1], 'parcel')}
end
call('HDEL', KEYS[1], 'token', 'target', 'parcel')
local wanted = cjson.decode(ARGV[4])
if not wanted.queue then return {'', ''} end

local function setOf(list)
  local set = {}
  for _, member in ipairs(list) do set[member] = true end
  return set
end
local chosen, actives, packed = setOf(wanted.queues), {}, {}

-- cjson would turn an empty list into an object.
local function some(list) return #list > 0 and list or nil end

local function stateOf(queue, id)
  if call('EXISTS', queue .. ':' .. id) == 0 then return 'gone' end
  if call('ZSCORE', queue .. ':completed', id) then return 'gone' end
  for _, state in ipairs({'prioritized', 'delayed', 'waiting-children', 'failed'}) do
    local score = call('ZSCORE', queue .. ':' .. state, id)
    if score then return state, score end
  end
  actives[queue] = actives[queue] or setOf(call('LRANGE', queue .. ':active', 0, -1))
  if not actives[queue][id] then return 'wait', '0', 'wait' end
  -- Without a lock, the job has stalled.
  if call('EXISTS', queue .. ':' .. id .. ':lock') == 1 then return 'active' end
  return 'wait', '0', 'active'
end

-- Prefixes and ids can contain colons.
local function placeOf(key)
  for at in string.gmatch(key, '():') do
    local queue = string.sub(key, 1, at - 1)
    if call('EXISTS', queue .. ':meta') == 1 then return queue, string.sub(key, at + 1) end
  end
end

-- A field of a hash as a table: empty if it is missing, nil if it is no JSON object.
local function objectIn(key, name)
  local text = call('HGET', key, name)
  if not text or text == '' then return {} end
  local isJson, value = pcall(cjson.decode, text)
  return isJson and type(value) == 'table' and value or nil
end

local function rootOf(queue, id)
  local seen = {}
  while not seen[queue .. ':' .. id] do
    seen[queue .. ':' .. id] = true
    local parent = objectIn(queue .. ':' .. id, 'parent') or {}
    if not (parent.queueKey and parent.id) or stateOf(parent.queueKey, parent.id) == 'gone' then break end
    queue, id = parent.queueKey, parent.id
  end
  return queue, id
end

local function addScheduler(unit, queue, id, at)
  local key = queue .. ':repeat:' .. id
  if call('HEXISTS', key, 'ic') == 0 then return 'legacy' end
  if not objectIn(key, 'opts') then return 'damaged' end
  unit.scheduler = {queue = queue, id = id, at = at, hash = call('HGETALL', key)}
  unit.bytes = unit.bytes + #cjson.encode(unit.scheduler)
  if unit.bytes > wanted.bytesMax then return 'large' end
  table.insert(unit.removals, {'ZREM', queue .. ':repeat', id})
  table.insert(unit.removals, {'DEL', key})
end

-- Adds a job and its descendants, or returns why they must stay.
local function addJob(unit, queue, id, depth)
  local key = queue .. ':' .. id
  local state, score, list = stateOf(queue, id)
  if state == 'gone' or unit.keys[key] or packed[key] then return end
  if state == 'active' then return 'running' end
  if not chosen[queue] then return 'other queue' end
  -- A chunk that cannot be unpacked would stop each later move.
  if not (objectIn(key, 'opts') and objectIn(key, 'parent')) then return 'damaged' end
  unit.keys[key] = true
  local job = {queue = queue, id = id, state = state, score = score, depth = depth,
    hash = call('HGETALL', key), logs = some(call('LRANGE', key .. ':logs', 0, -1)),
    dependencies = some(call('SMEMBERS', key .. ':dependencies')),
    processed = some(call('HGETALL', key .. ':processed')),
    failed = some(call('HGETALL', key .. ':failed')),
    unsuccessful = some(call('ZRANGE', key .. ':unsuccessful', 0, -1))}
  local bytes = 0
  for at = 1, #job.hash, 2 do
    local value = job.hash[at + 1]
    bytes = bytes + (job.hash[at] == 'data' and #value or #cjson.encode(value))
  end
  if bytes > wanted.bytesMax then return 'large' end
  for _, texts in ipairs({job.logs or {}, job.processed or {}, job.failed or {}}) do
    for _, text in ipairs(texts) do
      if #text > wanted.bytesMax then return 'large' end
    end
  end
  unit.bytes = unit.bytes + bytes
  local scheduler, deduplication = unpack(call('HMGET', key, 'rjk', 'deid'))
  local at = scheduler and call('ZSCORE', queue .. ':repeat', scheduler)
  if at and string.sub(id, -#at - 1) == ':' .. at then
    local blocker = addScheduler(unit, queue, scheduler, at)
    if blocker then return blocker end
  end
  local owner = deduplication and queue .. ':de:' .. deduplication
  if owner and call('GET', owner) == id then
    if call('EXISTS', queue .. ':dn:' .. deduplication) == 1 then return 'follower' end
    job.deduplicationMs = call('PTTL', owner)
    table.insert(unit.removals, {'DEL', owner})
  end
  if list == 'wait' then
    -- Redis 5 has no LPOS.
    local place = redis.pcall('LPOS', queue .. ':wait', id, 'RANK', -1)
    if type(place) == 'number' then job.score = tostring(-place) end
    table.insert(unit.removals, {'LREM', queue .. ':paused', -1, id})
  end
  table.insert(unit.removals,
    list and {'LREM', queue .. ':' .. list, -1, id} or {'ZREM', queue .. ':' .. state, id})
  table.insert(unit.removals, {'DEL', key, key .. ':logs', key .. ':dependencies',
    key .. ':processed', key .. ':failed', key .. ':unsuccessful'})
  table.insert(unit.jobs, job)
  local ignored = call('HKEYS', key .. ':failed')
  for _, children in ipairs({job.dependencies or {}, job.unsuccessful or {}, ignored}) do
    for _, child in ipairs(children) do
      local childQueue, childId = placeOf(child)
      local blocker = childQueue and addJob(unit, childQueue, childId, depth + 1)
      if blocker then return blocker end
    end
  end
end

local queue, set, skip = wanted.queue, wanted.queue .. ':' .. wanted.set, wanted.skip
local isList = call('TYPE', set).ok == 'list'
local members = isList and call('LRANGE', set, -skip - ${chunkJobsMax}, -skip - 1)
  or call('ZRANGE', set, skip, skip + ${chunkJobsMax - 1})
local units, removals, staying, blockers = {}, {}, {}, {}
local count, jobs, bytes = 0, 0, 0
while count < #members and jobs < ${chunkJobsMax} and bytes < ${chunkBytesMax} do
  count = count + 1
  local member = members[isList and #members + 1 - count or count]
  local unit = {jobs = {}, keys = {}, removals = {}, bytes = 0}
  local at = wanted.set == 'repeat' and call('ZSCORE', set, member)
  local id = at and 'repeat:' .. member .. ':' .. at or member
  local blocker
  if call('EXISTS', queue .. ':' .. id) == 0 and not at then
    -- A marker of BullMQ 4, or an id without a job.
    unit.removals = {isList and {'LREM', set, -1, id} or {'ZREM', set, id}}
  elseif not packed[queue .. ':' .. id] then
    local rootQueue, rootId = rootOf(queue, id)
    local root = rootQueue .. ':' .. rootId
    staying[root] = staying[root] or addJob(unit, rootQueue, rootId, 0)
    -- A parent can have forgotten a child, which is then not found from the root.
    blocker = staying[root] or addJob(unit, queue, id, 1)
    if at and not blocker and not unit.scheduler then
      blocker = addScheduler(unit, queue, member, at)
    end
  end
  if blocker then table.insert(blockers, blocker) else
    for key in pairs(unit.keys) do packed[key] = true end
    for _, removal in ipairs(unit.removals) do table.insert(removals, removal) end
    if #unit.jobs > 0 or unit.scheduler then
      table.insert(units, {jobs = some(unit.jobs), scheduler = unit.scheduler})
    end
    jobs, bytes = jobs + #unit.jobs, bytes + unit.bytes
  end
end

-- Redis does not undo a script that fails. So nothing is removed before the chunk is stored.
local chunk = #units > 0 and cjson.encode(units)
if chunk then call('HSET', KEYS[1], 'token', ARGV[3], 'target', ARGV[5], 'parcel', chunk) end
for _, removal in ipairs(removals) do call(unpack(removal)) end
return {chunk and ARGV[3] or '', chunk or '', count, blockers}
`;
