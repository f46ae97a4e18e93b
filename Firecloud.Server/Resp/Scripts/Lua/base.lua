-- The base, string, table and math libraries of Lua 5.1, as scripts see them. See docs/internals/lua.md.
--
-- The host can interrupt Lua code but not a native function. A script may therefore reach a native function only if that
-- function calls no Lua code and takes time proportional to the memory that it uses. All other functions are written in Lua.
local lib = ...
local byte, char, find, format, sub = string.byte, string.char, string.find, string.format, string.sub
local concat, pack, unpack = table.concat, table.pack, table.unpack
local floor, ceil, tointeger = math.floor, math.ceil, math.tointeger
local type, rawget, rawset, select, tonumber, getinfo = type, rawget, rawset, select, tonumber, debug.getinfo

local MAX_UNPACKED = 8000
local MAX_INTEGER, MAX_UNSIGNED = 2.0 ^ 63, 2.0 ^ 64

-- The globals of a script, and the set of tables that it must not change.
local globals, readonly = {}, {}
lib.globals, lib.contents = globals, readonly

-- Returns the line of the script that is running, or nil if it is unknown. A tail call of a library function removes the frame
-- of the script, so the host makes each return statement record its line.
function lib.current_line()
  for level = 2, 20 do
    local frame = getinfo(level, "Sl")
    if frame and frame.source == "@user_script" then return frame.currentline end
  end
  return tointeger(rawget(lib.returned, "line"))
end

local function fail(message)
  local line = lib.current_line()
  error(line and format("user_script:%d: %s", line, message) or message, 0)
end

local function bad_argument(position, name, reason) fail(format("bad argument #%d to '%s' (%s)", position, name, reason)) end

local function wrong_type(value, position, name, expected)
  bad_argument(position, name, expected .. " expected, got " .. (value == nil and "no value" or type(value)))
end

-- All numbers of Lua 5.1 are floating-point numbers, and are printed with 14 digits.
local function number_to_text(n) return format("%.14g", n) end

local NON_FINITE = { nan = -(0 / 0) }
for _, word in ipairs({ "inf", "infinity" }) do
  NON_FINITE[word], NON_FINITE["+" .. word], NON_FINITE["-" .. word] = 1 / 0, 1 / 0, -1 / 0
end

local function to_number(value)
  local n = tonumber(value)
  -- Lua 5.4 wraps a hexadecimal integer around at 64 bits, unless an exponent makes it a floating-point number.
  if n and type(value) == "string" and #value > 17 and find(value, "[xX]") then
    n = tonumber(string.match(value, "%S+") .. "p0") or n
  end
  if n then return n * 1.0 end
  return type(value) == "string" and #value < 10 and NON_FINITE[string.lower(value)] or nil
end

local function truncate(n)
  if not (n >= -MAX_INTEGER and n < MAX_INTEGER) then return math.mininteger end
  return n < 0 and ceil(n) or floor(n)
end

local function check_string(value, position, name)
  local kind = type(value)
  if kind == "string" then return value end
  return kind == "number" and number_to_text(value) or wrong_type(value, position, name, "string")
end

local function check_number(value, position, name) return to_number(value) or wrong_type(value, position, name, "number") end

local function check_integer(value, position, name, default)
  if value == nil and default then return default end
  return type(value) == "number" and tointeger(value) or truncate(check_number(value, position, name))
end

local function check_table(value, position, name)
  return type(value) == "table" and value or wrong_type(value, position, name, "table")
end

local function reject_write() fail("Attempt to modify a readonly table") end

local function check_writable(value, position, name)
  if readonly[check_table(value, position, name)] then reject_write() end
  return value
end

-- Returns a read-only view of a table. Interpreters are reused, so no script may leave a change for the next one.
function lib.protect(contents)
  local view = setmetatable({}, { __index = contents, __newindex = reject_write, __metatable = false })
  readonly[view] = contents
  return view
end

lib.fail, lib.bad_argument, lib.truncate, lib.number_to_text = fail, bad_argument, truncate, number_to_text
lib.check_string, lib.check_number, lib.check_integer = check_string, check_number, check_integer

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
local join, right_operand = {}, nil
readonly[join], lib.join = {}, join

local function concatenate(left, right)
  if rawequal(left, join) then
    right_operand = right
    return join
  end
  right, right_operand = right_operand, nil
  local left_kind, right_kind = type(left), type(right)
  local is_left_text = left_kind == "string" or left_kind == "number"
  if is_left_text and (right_kind == "string" or right_kind == "number") then
    return check_string(left) .. check_string(right)
  end
  local method = get_metamethod(left, "__concat") or get_metamethod(right, "__concat")
  if method then return method(left, right) end
  fail("attempt to concatenate a " .. (is_left_text and right_kind or left_kind) .. " value")
end

setmetatable(join, { __concat = concatenate, __newindex = reject_write, __metatable = false })

-- Scripts receive no integers, whose arithmetic would wrap around. The host therefore rewrites `#a` as `length ^ a`.
local function get_length(_, value)
  local kind = type(value)
  if kind == "table" or kind == "string" then return #value * 1.0 end
  fail("attempt to get length of a " .. kind .. " value")
end

lib.length = setmetatable({}, { __pow = get_length, __newindex = reject_write, __metatable = false })
readonly[lib.length] = {}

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

-- The remainder of Lua 5.4 differs in its rounding and in the sign of zero. The host rewrites `a % b` as `a % divisor ^ b`.
local divisor, convert_and_get_remainder = {}, arithmetic.__mod
readonly[divisor], lib.divisor = {}, divisor

local function store_divisor(_, value)
  right_operand = value
  return divisor
end

function arithmetic.__mod(a)
  local b = right_operand
  if type(a) == "number" and type(b) == "number" then return a - a // b * b end
  return convert_and_get_remainder(a, b)
end

setmetatable(divisor, { __pow = store_divisor, __mod = arithmetic.__mod, __newindex = reject_write, __metatable = false })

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
  fail(format("attempt to compare %s with %s", type(left), type(right)))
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

local last_installed

function lib.reset() right_operand, last_installed = nil, nil end

-- The base library.
function globals.setmetatable(object, meta)
  check_writable(object, 1, "setmetatable")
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

function globals.tostring(value)
  if type(value) == "number" then return number_to_text(value) end
  return ((get_metamethod(value, "__tostring") or tostring)(value))
end

function globals.tonumber(value, base)
  base = base and check_integer(base, 2, "tonumber")
  if not base or base == 10 then return to_number(value) end
  local text = check_string(value, 1, "tonumber")
  text = base == 16 and string.gsub(text, "^(%s*[-+]?)0[xX]%f[%x]", "%1") or text
  local n, magnitude = tonumber(text, base), 0.0
  if not n then return nil end
  if n >= 0 and #text <= 12 then return n * 1.0 end -- Twelve digits cannot overflow in any base.
  -- As with strtoul, the result is unsigned, and is the largest value after an overflow.
  for digit in string.gmatch(text, "%w") do magnitude = magnitude * base + tonumber(digit, base) end
  return magnitude >= MAX_UNSIGNED and MAX_UNSIGNED or (n >> 32) * 2.0 ^ 32 + (n & 0xffffffff)
end

local function next_index(list, index)
  local value = rawget(list, index + 1)
  if value ~= nil then return index + 1, value end
end

-- Lua 5.4 stores a whole number as an integer key, and its next function accepts that key only as an integer.
local function next_entry(map, previous)
  local key, value = next(map, type(previous) == "number" and tointeger(previous) or previous)
  if key == nil then return nil end
  return type(key) == "number" and key * 1.0 or key, value
end

function globals.next(map, previous) return next_entry(check_table(map, 1, "next"), previous) end
function globals.ipairs(list) return next_index, check_table(list, 1, "ipairs"), 0.0 end
function globals.pairs(map) return next_entry, check_table(map, 1, "pairs"), nil end
function globals.rawset(map, key, value) return rawset(check_writable(map, 1, "rawset"), key, value) end
function globals.rawget(map, key) return rawget(readonly[map] or map, key) end

function globals.select(n, ...)
  if n == "#" then return select(n, ...) * 1.0 end
  return select(check_integer(n, 1, "select"), ...)
end

function globals.unpack(list, first, last)
  check_table(list, 1, "unpack")
  first, last = check_integer(first, 2, "unpack", 1), check_integer(last, 3, "unpack", #list)
  if last * 1.0 - first >= MAX_UNPACKED then fail("too many results to unpack") end
  if not debug.getmetatable(list) then return unpack(list, first, last) end
  local copy = {}
  for i = first, last do copy[i] = rawget(list, i) end
  return unpack(copy, first, last)
end

function globals.collectgarbage(option)
  if option == "count" then return collectgarbage("count") end
  return option == "step" or 0.0
end

globals.assert, globals.error = assert, error
globals.rawequal, globals.type, globals._VERSION = rawequal, type, "Lua 5.1"

-- The string library. The functions that use patterns are in patterns.lua.
local strings = {}
lib.strings, globals.string = strings, lib.protect(strings)

for _, name in ipairs({ "lower", "upper", "reverse" }) do
  local native = string[name]
  strings[name] = function(text) return native(check_string(text, 1, name)) end
end

function strings.len(text) return #check_string(text, 1, "len") * 1.0 end

function strings.sub(text, first, last)
  return sub(check_string(text, 1, "sub"), check_integer(first, 2, "sub"), check_integer(last, 3, "sub", -1))
end

function strings.byte(text, first, last)
  text, first = check_string(text, 1, "byte"), check_integer(first, 2, "byte", 1)
  local code = last == nil and byte(text, first)
  if code then return code * 1.0 end
  text = sub(text, first, check_integer(last, 3, "byte", first))
  if #text >= MAX_UNPACKED then fail("stack overflow (string slice too long)") end
  local codes = { byte(text, 1, -1) }
  for i = 1, #codes do codes[i] = codes[i] * 1.0 end
  return unpack(codes)
end

function strings.char(...)
  local codes = pack(...)
  for i = 1, codes.n do
    codes[i] = check_integer(codes[i], i, "char")
    if codes[i] < 0 or codes[i] > 255 then bad_argument(i, "char", "invalid value") end
  end
  return char(unpack(codes, 1, codes.n))
end

-- Doubling copies large blocks, while the native function copies each repetition separately.
function strings.rep(text, count)
  text, count = check_string(text, 1, "rep"), check_integer(count, 2, "rep")
  local result = ""
  while count > 0 do
    if count & 1 == 1 then result = result .. text end
    count = count >> 1
    if count > 0 then text = text .. text end
  end
  return result
end

local INTEGER_FORMATS = { c = true, d = true, i = true }
local UNSIGNED_FORMATS = { u = true, o = true, x = true, X = true }
local NUMBER_FORMATS = { e = true, E = true, f = true, g = true, G = true }
local IGNORED_FLAGS = { s = "[^-]", c = "[^-]", d = "#", i = "#", u = "[#+ ]", o = "[+ ]", x = "[+ ]", X = "[+ ]" }

function strings.format(template, ...)
  template = check_string(template, 1, "format")
  local values, parts, position, used = pack(...), {}, 1, 0
  while true do
    local start = find(template, "%", position, true)
    parts[#parts + 1] = sub(template, position, start and start - 1)
    if not start then return concat(parts) end
    local _, last, flags, size, letter = find(template, "^%%([-+ #0]*)(%d?%d?%.?%d?%d?)(.?)", start)
    if #flags > 5 then fail("invalid format (repeated flags)") end
    local options = "%" .. (IGNORED_FLAGS[letter] and string.gsub(flags, IGNORED_FLAGS[letter], "") or flags) .. size
    position, used = last + 1, letter == "%" and used or used + 1
    local value, text = values[used], "%"
    if INTEGER_FORMATS[letter] then
      text = format(options .. letter, check_integer(value, used + 1, "format"))
    elseif UNSIGNED_FORMATS[letter] then
      local n = check_number(value, used + 1, "format")
      text = format(options .. letter, truncate(n >= MAX_INTEGER and n - MAX_UNSIGNED or n))
    elseif NUMBER_FORMATS[letter] then
      text = format(options .. letter, check_number(value, used + 1, "format"))
    elseif letter == "s" then
      text = format(options .. letter, check_string(value, used + 1, "format"))
    elseif letter == "q" then
      local escapes = { ['"'] = '\\"', ["\\"] = "\\\\", ["\n"] = "\\\n", ["\r"] = "\\r", ["\0"] = "\\000" }
      text = '"' .. lib.escape(check_string(value, used + 1, "format"), '["\\\n\r\0]', escapes) .. '"'
    elseif letter ~= "%" then
      fail("invalid option '%" .. letter .. "' to 'format'")
    end
    parts[#parts + 1] = text
  end
end

-- Replaces the characters of a class by the entries of a table. The text is processed in pieces that take little time each.
function lib.escape(text, class, replacements)
  local pieces = {}
  for start = 1, #text, 16384 do pieces[#pieces + 1] = string.gsub(sub(text, start, start + 16383), class, replacements) end
  return concat(pieces)
end

debug.setmetatable("", add_arithmetic({ __index = strings, __metatable = false }))

-- The table library. A sparse table can have any length, so even the loops of insert and remove must be interruptible.
local tables = {}
globals.table = lib.protect(tables)

function tables.getn(list) return #check_table(list, 1, "getn") * 1.0 end

function tables.maxn(list)
  local max = 0
  for key in next, check_table(list, 1, "maxn") do
    if type(key) == "number" and key > max then max = key end
  end
  return max * 1.0
end

function tables.insert(list, ...)
  local count, free = select("#", ...), #check_writable(list, 1, "insert") + 1
  local position, value = ...
  if count == 1 then
    position, value = free, position
  elseif count == 2 then
    position = check_integer(position, 2, "insert")
    for i = free, position + 1, -1 do rawset(list, i, rawget(list, i - 1)) end
  else
    fail("wrong number of arguments to 'insert'")
  end
  rawset(list, position, value)
end

function tables.remove(list, position)
  local last = #check_writable(list, 1, "remove")
  position = check_integer(position, 2, "remove", last)
  if position < 1 or position > last then return end
  local removed = rawget(list, position)
  for i = position, last - 1 do rawset(list, i, rawget(list, i + 1)) end
  rawset(list, last, nil)
  return removed
end

function tables.concat(list, separator, first, last)
  check_table(list, 1, "concat")
  local texts = {}
  for i = check_integer(first, 3, "concat", 1), check_integer(last, 4, "concat", #list) do
    local value = rawget(list, i)
    local kind = type(value)
    if kind ~= "string" and kind ~= "number" then
      fail(format("invalid value (%s) at index %d in table for 'concat'", kind, i))
    end
    texts[#texts + 1] = check_string(value)
  end
  return concat(texts, separator == nil and "" or check_string(separator, 2, "concat"))
end

local function is_less(a, b) return a < b end

-- A bottom-up merge sort.
function tables.sort(list, precedes)
  local count, source, target, width = #check_writable(list, 1, "sort"), {}, {}, 1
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

-- The math library.
local maths = { pi = math.pi, huge = math.huge }
globals.math = lib.protect(maths)

for name, apply in pairs({
  abs = math.abs, acos = math.acos, asin = math.asin, atan = math.atan, cos = math.cos, deg = math.deg,
  exp = math.exp, log = math.log, rad = math.rad, sin = math.sin, sqrt = math.sqrt, tan = math.tan,
  -- The native functions return integers, which have no negative zero.
  floor = function(x) return x // 1 end,
  ceil = function(x) return -(-x // 1) end,
  log10 = function(x) return math.log(x, 10) end,
  cosh = function(x) return (math.exp(x) + math.exp(-x)) / 2 end,
  sinh = function(x) return (math.exp(x) - math.exp(-x)) / 2 end,
  tanh = function(x) return 1 - 2 / (math.exp(2 * x) + 1) end,
}) do
  maths[name] = function(x) return apply(check_number(x, 1, name)) * 1.0 end
end

for name, apply in pairs({
  atan2 = math.atan, fmod = math.fmod, mod = math.fmod,
  pow = function(x, y) return x ^ y end,
  ldexp = function(x, y) return x * 2.0 ^ truncate(y) end,
}) do
  maths[name] = function(x, y) return apply(check_number(x, 1, name), check_number(y, 2, name)) end
end

for _, name in ipairs({ "max", "min" }) do
  local choose = math[name]
  maths[name] = function(...)
    local values = pack(...)
    local result = check_number(values[1], 1, name)
    for i = 2, values.n do result = choose(result, check_number(values[i], i, name)) end
    return result
  end
end

function maths.modf(x)
  x = check_number(x, 1, "modf")
  local sign = (x < 0 or 1 / x < 0) and -1.0 or 1.0
  local whole, fraction = math.modf(sign * x)
  return sign * whole, sign * fraction
end

function maths.random(low, high)
  if low == nil then return math.random() end
  if high == nil then low, high = 1, low end
  low, high = check_integer(low, 1, "random"), check_integer(high, 2, "random")
  if low > high then bad_argument(2, "random", "interval is empty") end
  return math.random(low, high) * 1.0
end

function maths.randomseed(seed)
  math.randomseed(check_integer(seed, 1, "randomseed"))
  lib.is_seeded = true
end
