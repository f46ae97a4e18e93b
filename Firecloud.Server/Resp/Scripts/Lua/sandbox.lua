-- The environment of a script, and the functions of Lua 5.1 and Redis that call Lua code. See docs/internals/lua.md.
--
-- The host can interrupt Lua code but not a native function. A script may therefore reach a native function only if that
-- function calls no Lua code and takes time proportional to the memory that it uses.
local thread, RESTART, null = ...
local type, next, rawget, rawset, select, tointeger, yield = type, next, rawget, rawset, select, math.tointeger, coroutine.yield

-- The script's global variables, and the actual contents of its read-only tables.
local globals, readonly = {}, {}
local libraries = { _G = globals, host = {}, coroutine = {}, os = {} }

-- The remaining arguments describe the host's functions (see LuaFunction). A function that has outlasted its time slice returns
-- RESTART and its arguments, and the host restarts it while the script is suspended.
local function finish_call(...)
  if ... == RESTART then return yield(...) end
  return ...
end

local descriptions = { select(4, ...) }
for i = 1, #descriptions, 4 do
  local library, name, is_restartable, body = table.unpack(descriptions, i, i + 3)
  libraries[library] = libraries[library] or {}
  libraries[library][name] = is_restartable and function(...) return finish_call(body(...)) end or body
end

libraries.redis = {
  LOG_DEBUG = 0.0, LOG_VERBOSE = 1.0, LOG_NOTICE = 2.0, LOG_WARNING = 3.0,
  REPL_NONE = 0.0, REPL_AOF = 1.0, REPL_SLAVE = 2.0, REPL_REPLICA = 2.0, REPL_ALL = 3.0,
  REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000 * 1.0,
}
libraries.math.pi, libraries.math.huge = math.pi, math.huge
libraries.cjson.null, libraries.cjson._NAME, libraries.cjson._VERSION = null, "cjson", "2.1.0"
libraries.cmsgpack._NAME, libraries.cmsgpack._VERSION = "cmsgpack", "lua-cmsgpack 0.4.0"

local host, strings, tables, redis = libraries.host, libraries.string, libraries.table, libraries.redis
local join_texts, next_item, search, to_number = host.join, host.next_item, host.gmatch, globals.tonumber
local returned -- The table in which each return statement of the script records its line.
libraries.host = nil

-- Returns the line of the script that is running, or nil if it is unknown. A tail call of a library function can remove the frame
-- of the script.
local function current_line()
  for level = 2, 20 do
    local frame = debug.getinfo(level, "Sl")
    if frame and frame.source == "@user_script" then return frame.currentline end
  end
  return tointeger(returned and rawget(returned, "line"))
end

local function fail(message)
  local line = current_line()
  error(line and "user_script:" .. line .. ": " .. message or message, 0)
end

local function bad_argument(position, name, reason)
  fail("bad argument #" .. position .. " to '" .. name .. "' (" .. reason .. ")")
end

local function check_table(value, name)
  return type(value) == "table" and value or bad_argument(1, name, "table expected, got " .. type(value))
end

local function check_string(value, position, name)
  return join_texts(value, "") or bad_argument(position, name, "string expected, got " .. type(value))
end

local function reject_write() fail("Attempt to modify a readonly table") end

local function check_writable(value, name)
  if readonly[check_table(value, name)] then reject_write() end
  return value
end

-- Returns an empty table that a script cannot change. Interpreters are reused, so no script may leave a change for the next one.
local function protect(meta)
  meta.__newindex, meta.__metatable = reject_write, false
  local view = setmetatable({}, meta)
  readonly[view] = meta.__index or {}
  return view
end

-- A script's metatable is never installed, because finalizers, weak tables and chains of callable tables would run without a
-- time limit. The installed metatable refers to it, and has functions that look up the script's metamethods on each use.
local function get_script_metatable(value)
  local installed = type(value) == "table" and debug.getmetatable(value)
  return installed and installed.script_metatable or nil
end

local function get_metamethod(value, event)
  local meta = get_script_metatable(value)
  return meta and rawget(meta, event)
end

-- Concatenation. The host rewrites `a .. b` as `a .. join .. b`, so that this metamethod formats the numbers. The operator is
-- right-associative, so the metamethod first receives (join, b) and then (a, join).
local join, right_operand

local function concatenate_objects(left, right)
  local method = get_metamethod(left, "__concat") or get_metamethod(right, "__concat")
  if method then return method(left, right) end
  fail("attempt to concatenate a " .. (join_texts(left, "") and type(right) or type(left)) .. " value")
end

join = protect({
  __concat = function(left, right)
    if left == join then
      right_operand = right
      return join
    end
    right, right_operand = right_operand, nil
    return join_texts(left, right) or concatenate_objects(left, right)
  end,
})

-- Scripts must never see Lua 5.4 integers, because integer arithmetic wraps around. The host therefore rewrites `#a` as
-- `length ^ a`, unless it knows where the operand ends.
local length = protect({
  __pow = function(_, value)
    local kind = type(value)
    if kind == "table" or kind == "string" then return #value * 1.0 end
    fail("attempt to get length of a " .. kind .. " value")
  end,
})

-- Strings are converted to floating-point numbers in arithmetic.
local arithmetic = {}
for event, apply in pairs({
  __add = function(a, b) return a + b end,
  __sub = function(a, b) return a - b end,
  __mul = function(a, b) return a * b end,
  __div = function(a, b) return a / b end,
  __mod = function(a, b) return a - a // b * b end,
  __pow = function(a, b) return a ^ b end,
  __unm = function(a) return -a end,
}) do
  arithmetic[event] = function(left, right)
    local a, b = to_number(left), to_number(right)
    if a and b then return apply(a, b) end
    local method = get_metamethod(left, event) or get_metamethod(right, event)
    if method then return method(left, right) end
    fail("attempt to perform arithmetic on a " .. (a and type(right) or type(left)) .. " value")
  end
end

-- Lua 5.4's % differs from Lua 5.1's in rounding and in the sign of zero, so the host rewrites `a % b` as `a % divisor ^ b`.
local convert_and_get_remainder, divisor = arithmetic.__mod, nil

function arithmetic.__mod(a)
  local b = right_operand
  if type(a) == "number" and type(b) == "number" then return a - a // b * b end
  return convert_and_get_remainder(a, b)
end

divisor = protect({
  __mod = arithmetic.__mod,
  __pow = function(_, value)
    right_operand = value
    return divisor
  end,
})

local function add_arithmetic(meta)
  for event, method in next, arithmetic do meta[event] = method end
  return meta
end

-- Lua 5.1 uses a metamethod for a comparison only if both operands have the same one.
local function get_comparison(left, right, event)
  local method = get_metamethod(left, event)
  return rawequal(method, get_metamethod(right, event)) and method
end

local function reject_comparison(left, right)
  if type(left) == type(right) then fail("attempt to compare two table values") end
  fail("attempt to compare " .. type(left) .. " with " .. type(right))
end

local function equals(left, right) return (get_comparison(left, right, "__eq") or rawequal)(left, right) end
local function less_than(left, right) return (get_comparison(left, right, "__lt") or reject_comparison)(left, right) end

local function less_or_equal(left, right)
  local method = get_comparison(left, right, "__le")
  if method then return method(left, right) end
  return not (get_comparison(left, right, "__lt") or reject_comparison(left, right))(right, left)
end

local function call(object, ...)
  local method = get_metamethod(object, "__call")
  if type(method) ~= "function" then fail("attempt to call a table value") end
  return method(object, ...)
end

-- Lua would follow a whole chain of __index or __newindex tables in one instruction, so these functions follow it instead.
local MAX_CHAIN_LENGTH = 100

local function read_inherited(object, key)
  for _ = 1, MAX_CHAIN_LENGTH do
    local meta = get_script_metatable(object)
    if not meta or rawget(object, key) ~= nil then return object[key] end
    local parent = rawget(meta, "__index")
    if parent == nil then return nil end
    if type(parent) == "function" then return parent(object, key) end
    object = parent
  end
  fail("'__index' chain too long; possible loop")
end

local function write_inherited(object, key, value)
  for _ = 1, MAX_CHAIN_LENGTH do
    local meta = get_script_metatable(object)
    if not meta or rawget(object, key) ~= nil then
      object[key] = value
      return
    end
    local parent = rawget(meta, "__newindex")
    if parent == nil then return rawset(object, key, value) end
    if type(parent) == "function" then return parent(object, key, value) end
    object = parent
  end
  fail("'__newindex' chain too long; possible loop")
end

-- The base library.
local last_installed

function globals.setmetatable(object, meta)
  check_writable(object, "setmetatable")
  if get_metamethod(object, "__metatable") ~= nil then fail("cannot change a protected metatable") end
  if meta == nil then return debug.setmetatable(object, nil) end
  if type(meta) ~= "table" then bad_argument(2, "setmetatable", "nil or table expected") end
  -- Objects of one class are usually created in a row, and can then share the installed metatable.
  if not (last_installed and rawequal(last_installed.script_metatable, meta)) then
    last_installed = add_arithmetic({
      script_metatable = meta, __index = read_inherited, __newindex = write_inherited, __call = call,
      __eq = equals, __lt = less_than, __le = less_or_equal,
    })
  end
  return debug.setmetatable(object, last_installed)
end

function globals.getmetatable(value)
  local substitute = get_metamethod(value, "__metatable")
  if substitute ~= nil then return substitute end
  return get_script_metatable(value) or getmetatable(value)
end

function globals.tostring(value) return join_texts(value, "") or ((get_metamethod(value, "__tostring") or tostring)(value)) end

-- Lua 5.4 stores a whole number as an integer key, and its next function accepts that key only as an integer.
local function next_entry(map, previous)
  local key, value = next(map, type(previous) == "number" and tointeger(previous) or previous)
  if key == nil then return nil end
  return type(key) == "number" and key * 1.0 or key, value
end

function globals.next(map, previous) return next_entry(check_table(map, "next"), previous) end
function globals.ipairs(list) return next_item, check_table(list, "ipairs"), 0.0 end
function globals.pairs(map) return next_entry, check_table(map, "pairs"), nil end
function globals.rawset(map, key, value) return rawset(check_writable(map, "rawset"), key, value) end
function globals.rawget(map, key) return rawget(readonly[map] or map, key) end

function globals.collectgarbage(option)
  if option == "count" then return collectgarbage("count") end
  return option == "step" or 0.0
end

globals.assert, globals.error = assert, error
globals.rawequal, globals.type, globals._VERSION = rawequal, type, "Lua 5.1"

-- The string library.
debug.setmetatable("", add_arithmetic({ __index = strings, __metatable = false }))

function strings.gmatch(text, pattern)
  text, pattern = check_string(text, 1, "gmatch"), check_string(pattern, 2, "gmatch")
  local from = 1
  local function advance(first, last, ...)
    if first then from = math.max(last, first) + 1 end
    return ...
  end
  return function() return advance(search(text, pattern, from, false)) end
end

strings.gfind = strings.gmatch

function strings.gsub(...)
  local text, pattern, replacement = ...
  local kind = type(replacement)
  if kind ~= "table" and kind ~= "function" then return host.gsub(...) end
  local max_count, parts, copied, from, count = host.gsub(...), {}, 0, 1, 0.0
  text = join_texts(text, "")
  local function replace(first, last, ...)
    if not first then return false end
    local value
    if kind == "table" then value = replacement[...] else value = replacement(...) end
    if value then
      parts[#parts + 1] = string.sub(text, copied + 1, first - 1)
      parts[#parts + 1], copied = join_texts(value, "") or fail("invalid replacement value (a " .. type(value) .. ")"), last
    end
    from, count = math.max(last, first) + 1, count + 1
    return true
  end
  while count < max_count and replace(search(text, pattern, from, true)) do end
  parts[#parts + 1] = string.sub(text, copied + 1)
  return tables.concat(parts), count
end

-- The table library.
function tables.maxn(list)
  local max = 0
  for key in next, check_table(list, "maxn") do
    if type(key) == "number" and key > max then max = key end
  end
  return max * 1.0
end

local function is_less(a, b) return a < b end

-- A bottom-up merge sort.
function tables.sort(list, precedes)
  local count, source, target, width = #check_writable(list, "sort"), {}, {}, 1
  precedes = precedes or is_less
  for i = 1, count do source[i] = rawget(list, i) end
  while width < count do
    for start = 1, count, 2 * width do
      local middle, stop = math.min(start + width, count + 1), math.min(start + 2 * width, count + 1)
      local left, right = start, middle
      for i = start, stop - 1 do
        if left == middle or (right < stop and precedes(source[right], source[left])) then
          target[i], right = source[right], right + 1
        else
          target[i], left = source[left], left + 1
        end
      end
    end
    source, target, width = target, source, 2 * width
  end
  for i = 1, count do rawset(list, i, source[i]) end
end

-- The redis library. The host receives the yielded command, and resumes the script with the response.
function redis.call(...) return yield(false, ...) end
function redis.pcall(...) return yield(true, ...) end

function redis.error_reply(message)
  if type(message) ~= "string" then return { err = "ERR wrong number or type of arguments" } end
  message = string.byte(message) == 45 and string.sub(message, 2) or message
  return { err = string.find(message, " ", 1, true) and message or "ERR " .. message }
end

function redis.status_reply(message)
  return type(message) == "string" and { ok = message } or { err = "ERR wrong number or type of arguments" }
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then error({ err = "ERR wrong number of arguments" }) end
  return host.hash(join_texts(..., "") or "")
end

function redis.setresp(version)
  version = to_number(version)
  if version ~= 2 and version ~= 3 then error({ err = "ERR RESP version must be 2 or 3." }) end
  host.set_protocol(version)
end

-- A script can run several times, so it must not write to the log. Its effects are always replicated.
function redis.log() end
function redis.set_repl() end
function redis.replicate_commands() return true end

-- Outside a debugging session, these functions have no effect in Redis either.
function redis.debug() end
function redis.breakpoint() return false end

local function stop_as_missing(name)
  host.stop("The script uses " .. name .. ", which Firecloud does not provide. Change the script so that it does not need it.")
end

-- Stubs for the Redis functions that Firecloud does not support. Referencing a stub is allowed, but calling it stops the script.
for library, names in pairs({
  _G = "gcinfo load loadstring",
  cjson = "decode_array_with_array_mt decode_invalid_numbers decode_max_depth encode_invalid_numbers encode_keep_buffer "
    .. "encode_max_depth encode_number_precision encode_sparse_array new",
  coroutine = "create resume running status wrap yield",
  os = "clock",
  redis = "acl_check_cmd",
  string = "dump",
  table = "foreach foreachi setn",
}) do
  for name in string.gmatch(names, "%S+") do
    libraries[library][name] = function() stop_as_missing(library == "_G" and name or library .. "." .. name) end
  end
end

-- Message fragments that identify errors that Lua 5.4 raises but Lua 5.1 does not.
local NEWER_ERRORS = { "'for' step is zero", "has no integer representation", "non-closable value" }
local MAX_NEWER_ERROR_BYTES = 256

-- A script must not survive a failure that it would not have in Redis, because it might then commit only a part of its writes.
local function check_failure(failure)
  if type(failure) ~= "string" or #failure > MAX_NEWER_ERROR_BYTES then return failure end
  for _, part in ipairs(NEWER_ERRORS) do
    if string.find(failure, part, 1, true) then
      host.stop("The script caused an error that only Firecloud's Lua 5.4 raises (" .. failure .. "). Avoid this operation.")
    end
  end
  return failure
end

local function get_error_message(failure)
  return type(failure) == "table" and type(rawget(failure, "err")) == "string" and failure.err
end

local function finish_pcall(succeeded, ...)
  if succeeded then return true, ... end
  local failure = check_failure((...))
  return false, get_error_message(failure) or failure
end

function globals.pcall(...) return finish_pcall(pcall(...)) end

-- Reimplement xpcall, because the host cannot interrupt an error handler that the native xpcall runs.
function globals.xpcall(body, handler)
  local function finish(succeeded, ...)
    if succeeded then return true, ... end
    return false, (select(2, globals.pcall(handler, check_failure((...)))))
  end
  return finish(pcall(body))
end

for name, contents in pairs(libraries) do globals[name] = protect({ __index = contents }) end
setmetatable(globals, {
  __index = function(_, name)
    if name == "arg" then stop_as_missing("the table arg of Lua 5.0") end
    fail("Script attempted to access nonexistent global variable '" .. check_string(name, 2, "index") .. "'")
  end,
})

local failed_line

local function remember_line(failure)
  failed_line = current_line()
  return failure
end

local function describe(failure, hash)
  local message = type(check_failure(failure)) == "table" and (get_error_message(failure) or "ERR unknown error")
    or "ERR " .. (join_texts(failure, "") or tostring(failure))
  return { err = failed_line and message .. " script: " .. hash .. ", on @user_script:" .. failed_line .. "." or message }
end

-- The previous script may have been stopped at any instruction, and an idle interpreter must not retain its data.
local function reset(keys, arguments, lines)
  globals.KEYS, globals.ARGV, returned, right_operand, last_installed = keys, arguments, lines, nil, nil
end

local function run(hash, script, keys, arguments)
  reset(keys, arguments, {})
  failed_line = nil
  local succeeded, result = xpcall(script, remember_line, globals._G, join, length, divisor, returned)
  reset()
  if not succeeded then result = describe(result, hash) end
  host.respond(result)
end

local function raise(holder)
  local failure = table.remove(holder)
  if type(failure) == "string" then fail(failure) end
  error(failure)
end

local function finish_shift(holder)
  local list, value = holder[1], holder[2]
  holder[1], holder[2] = nil, nil
  repeat until host.shift(list, value)
end

-- These are the entries of LuaRegistry.
local failure_holder, shift_holder = setmetatable({}, { __close = raise }), setmetatable({}, { __close = finish_shift })
local registry = debug.getregistry()
for i, entry in ipairs({ failure_holder, readonly, string.format, run, {}, shift_holder, collectgarbage }) do
  registry[3 + i] = entry
end

-- LuaBudget installs this hook to stop a script that cannot be suspended. Unlike a managed hook, it may raise an error.
debug.sethook(thread, function() error("The script was stopped.", 0) end, "", 1)

-- This is a second line of defense, because scripts have their own globals.
io, os, package, require, dofile, loadfile, load, print = nil
