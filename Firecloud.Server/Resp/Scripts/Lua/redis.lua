-- The redis library, error handling, and the function that runs a script. A script reaches the host only by yielding a request
-- (see LuaInterpreter.cs). Responses are exchanged as RESP text, so that their conversion is subject to the script's limits.
local lib = ...
local globals, truncate = lib.globals, lib.truncate
local byte, find, format, sub = string.byte, string.find, string.format, string.sub
local yield, clock, type, rawget, tonumber = coroutine.yield, os.clock, type, rawget, tonumber

-- These numbers are the members of LuaStep.
local CALL, PROTECTED_CALL, HASH, OUT_OF_MEMORY, DONE, UNSUPPORTED, OUTPUT = 1, 2, 3, 4, 5, 6, 9
local MAX_REPLY_DEPTH, MAX_BUFFERED_LINES = 1000, 1024

-- Ends the script without any of its writes. The host never resumes it, so pcall has no effect.
local function stop_script(reason) yield(UNSUPPORTED, { reason }) end

local script_protocol -- The RESP version that the script has selected with redis.setresp.
local client_protocol

-- Converts the RESP value at a position to a Lua value, and returns the position after it.
local function parse(text, position)
  local stop = find(text, "\r\n", position, true)
  local kind, line = sub(text, position, position), sub(text, position + 1, stop - 1)
  position = stop + 2
  if kind == ":" then return tonumber(line) * 1.0, position end
  if kind == "+" then return { ok = line }, position end
  if kind == "-" then return { err = line }, position end
  if kind == "," then return { double = globals.tonumber(line) }, position end
  if kind == "_" then return nil, position end
  local length, items = tonumber(line), {}
  if length < 0 then return false, position end
  if kind == "$" then return sub(text, position, position + length - 1), position + length + 2 end
  for i = 1, length do
    local key, value = i, true
    if kind ~= "*" then key, position = parse(text, position) end
    if kind ~= "~" then value, position = parse(text, position) end
    items[key] = value
  end
  return kind == "%" and { map = items } or kind == "~" and { set = items } or items, position
end

local function to_line(text) return lib.escape(text, "[\r\n]", { ["\r"] = " ", ["\n"] = " " }) end

-- The host joins the lines of the response, so that the strings of a large result are not copied within the Lua state.
local lines, line_count

local function write(line)
  if line_count == MAX_BUFFERED_LINES then
    yield(OUTPUT, lines)
    lines, line_count = {}, 0
  end
  line_count = line_count + 1
  lines[line_count] = line
end

local function write_bulk(text, marker)
  write((marker or "$") .. #text)
  write(text)
end

local encode

local function encode_entries(entries, marker, has_values, depth)
  local count = 0
  for _ in next, entries do count = count + 1 end
  write(client_protocol == 3 and marker .. count or "*" .. count * (has_values and 2 or 1))
  for key, value in next, entries do
    encode(key, depth)
    if has_values then encode(value, depth) end
  end
end

local function get_field(value, name, kind)
  local field = rawget(value, name)
  return type(field) == kind and field
end

local function encode_table(value, depth)
  if depth > MAX_REPLY_DEPTH then
    stop_script(format("The result of the script has more than %d levels of tables. Return a flatter result.", MAX_REPLY_DEPTH))
  end
  if get_field(value, "err", "string") then return write("-" .. to_line(value.err)) end
  if get_field(value, "ok", "string") then return write("+" .. to_line(value.ok)) end
  if get_field(value, "double", "number") then
    local text = format("%.17g", value.double)
    if client_protocol == 2 then return write_bulk(text) end
    return write("," .. text)
  end
  if get_field(value, "big_number", "string") then
    if client_protocol == 2 then return write_bulk(to_line(value.big_number)) end
    return write("(" .. to_line(value.big_number))
  end
  local verbatim = get_field(value, "verbatim_string", "table")
  if verbatim and get_field(verbatim, "format", "string") and get_field(verbatim, "string", "string") then
    if client_protocol == 2 then return write_bulk(verbatim.string) end
    return write_bulk(sub(verbatim.format .. "   ", 1, 3) .. ":" .. verbatim.string, "=")
  end
  if get_field(value, "map", "table") then return encode_entries(value.map, "%", true, depth + 1) end
  if get_field(value, "set", "table") then return encode_entries(value.set, "~", false, depth + 1) end
  local count = 0
  while rawget(value, count + 1) ~= nil do count = count + 1 end
  write("*" .. count)
  for i = 1, count do encode(value[i], depth + 1) end
end

-- Writes a Lua value as RESP.
function encode(value, depth)
  local kind = type(value)
  if kind == "number" then return write(format(":%d", truncate(value))) end
  if kind == "string" then return write_bulk(value) end
  if kind == "table" then return encode_table(value, depth) end
  if kind == "boolean" and script_protocol == 3 then
    return write(client_protocol == 3 and (value and "#t" or "#f") or value and ":1" or ":0")
  end
  write(value == true and ":1" or client_protocol == 3 and "_" or "$-1")
end

local function send(request, ...)
  local count, arguments = select("#", ...), { ... }
  if count == 0 then return { err = "ERR Please specify at least one argument for this redis lib call" } end
  for i = 1, count do
    local kind = type(arguments[i])
    if kind == "number" then
      arguments[i] = format("%.17g", arguments[i])
    elseif kind ~= "string" then
      return { err = "ERR Lua redis lib command arguments must be strings or integers" }
    end
  end
  return (parse(yield(request, arguments, script_protocol), 1))
end

local redis = {
  LOG_DEBUG = 0.0, LOG_VERBOSE = 1.0, LOG_NOTICE = 2.0, LOG_WARNING = 3.0,
  REPL_NONE = 0.0, REPL_AOF = 1.0, REPL_SLAVE = 2.0, REPL_REPLICA = 2.0, REPL_ALL = 3.0,
  REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000 * 1.0,
}
globals.redis = lib.protect(redis)

function redis.pcall(...) return send(PROTECTED_CALL, ...) end

function redis.call(...)
  local reply = send(CALL, ...)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end

function redis.error_reply(message)
  if type(message) ~= "string" then return { err = "ERR wrong number or type of arguments" } end
  message = byte(message) == 45 and sub(message, 2) or message
  return { err = find(message, " ", 1, true) and message or "ERR " .. message }
end

function redis.status_reply(message)
  return type(message) == "string" and { ok = message } or { err = "ERR wrong number or type of arguments" }
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then error({ err = "ERR wrong number of arguments" }) end
  local kind = type((...))
  return (yield(HASH, { (kind == "string" or kind == "number") and lib.check_string(...) or "" }))
end

function redis.setresp(version)
  version = globals.tonumber(version)
  if version ~= 2 and version ~= 3 then error({ err = "ERR RESP version must be 2 or 3." }) end
  script_protocol = truncate(version)
end

-- A script can run several times, so it must not write to the log. Its effects are always replicated.
function redis.log() end
function redis.set_repl() end
function redis.replicate_commands() return true end

-- Outside a debugging session, these functions have no effect in Redis either.
function redis.debug() end
function redis.breakpoint() return false end

local function stop_as_missing(name)
  stop_script("The script uses " .. name .. ", which Firecloud does not provide. Change the script so that it does not need it.")
end

-- The functions that Redis has and Firecloud lacks. Only a call stops a script, so that it may copy them to variables.
for library, names in pairs({
  _G = "gcinfo load loadstring",
  cjson = "decode_array_with_array_mt decode_invalid_numbers decode_max_depth encode_invalid_numbers encode_keep_buffer "
    .. "encode_max_depth encode_number_precision encode_sparse_array new",
  coroutine = "create resume running status wrap yield",
  math = "frexp",
  os = "clock",
  redis = "acl_check_cmd",
  string = "dump",
  table = "foreach foreachi setn",
}) do
  local contents, prefix = globals, ""
  if library ~= "_G" then
    globals[library] = globals[library] or lib.protect({})
    contents, prefix = lib.contents[globals[library]], library .. "."
  end
  for name in string.gmatch(names, "%S+") do
    contents[name] = function() stop_as_missing(prefix .. name) end
  end
end

-- Parts of the messages of errors that Lua 5.4 raises and Lua 5.1 does not.
local NEWER_ERRORS = {
  "'for' step is zero", "has no integer representation", "string contains zeros", "invalid conversion", "non-closable value",
}
local MAX_NEWER_ERROR_BYTES = 256

-- A script must not survive a failure that it would not have in Redis, because it might then commit only a part of its writes.
local function check_failure(failure)
  if failure == "not enough memory" then yield(OUT_OF_MEMORY) end
  if type(failure) ~= "string" or #failure > MAX_NEWER_ERROR_BYTES then return failure end
  for _, part in ipairs(NEWER_ERRORS) do
    if find(failure, part, 1, true) then
      stop_script("The script caused an error that only Firecloud's Lua 5.4 raises (" .. failure .. "). Avoid this operation.")
    end
  end
  return failure
end

local function finish_pcall(succeeded, ...)
  if succeeded then return true, ... end
  local failure = check_failure((...))
  return false, type(failure) == "table" and get_field(failure, "err", "string") or failure
end

function globals.pcall(...) return finish_pcall(pcall(...)) end

-- The native xpcall runs its handler where the host cannot interrupt it.
function globals.xpcall(body, handler)
  local function finish(succeeded, ...)
    if succeeded then return true, ... end
    return false, (select(2, globals.pcall(handler, check_failure((...)))))
  end
  return finish(pcall(body))
end

local environment = lib.protect(globals)
globals._G = environment
setmetatable(globals, {
  __index = function(_, name)
    if name == "arg" then stop_as_missing("the table arg of Lua 5.0") end
    lib.fail("Script attempted to access nonexistent global variable '" .. lib.check_string(name, 2, "index") .. "'")
  end,
})

local failed_line

local function remember_line(failure)
  failed_line = lib.current_line()
  return failure
end

local function describe(failure, hash)
  local kind = type(check_failure(failure))
  local message = kind == "table" and (get_field(failure, "err", "string") or "ERR unknown error")
    or "ERR " .. (kind == "number" and lib.number_to_text(failure) or tostring(failure))
  return { err = failed_line and format("%s script: %s, on @user_script:%d.", message, hash, failed_line) or message }
end

-- Runs a compiled script and returns the last lines of its response.
return function(script, hash, keys, arguments, protocol)
  if lib.is_seeded then math.randomseed(math.random(0), math.floor(clock() * 1e6)) end
  lib.reset() -- The previous script may have been stopped at any instruction.
  lib.is_seeded, failed_line, script_protocol, client_protocol = false, nil, 2, protocol
  globals.KEYS, globals.ARGV, lib.returned = keys, arguments, {}
  local succeeded, result = xpcall(script, remember_line, environment, lib.join, lib.length, lib.divisor, lib.returned)
  globals.KEYS, globals.ARGV, lib.returned = nil, nil, nil
  lib.reset() -- An idle interpreter must not retain the script's data.
  if not succeeded then result = describe(result, hash) end
  lines, line_count = {}, 0
  encode(result, 1)
  result, lines = lines, nil
  return DONE, result
end
