-- The encode and decode functions of lua-cjson with its default settings. Strings are bytes and need not be valid UTF-8.
local lib, null = ...
local fail = lib.fail
local byte, find, format, sub, concat = string.byte, string.find, string.format, string.sub, table.concat

local MAX_DEPTH = 1000

local cjson = { null = null, _NAME = "cjson", _VERSION = "2.1.0" }
lib.globals.cjson = lib.protect(cjson)

local UNESCAPED = { ['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", f = "\f", n = "\n", r = "\r", t = "\t" }
local ESCAPED = { ["\127"] = "\\u007f" }
for code = 0, 31 do ESCAPED[string.char(code)] = format("\\u%04x", code) end
for letter, character in pairs(UNESCAPED) do ESCAPED[character] = "\\" .. letter end

local function quote(text) return '"' .. lib.escape(text, '[%c"\\/]', ESCAPED) .. '"' end

local function encode_number(n)
  if n ~= n or math.abs(n) == math.huge then fail("Cannot serialise number: must not be NaN or Inf") end
  return lib.number_to_text(n)
end

-- Returns the length of a table whose keys are all positive integers, and otherwise 0.
local function get_array_length(value)
  local max, count = 0, 0
  for key in next, value do
    if math.type(key) ~= "integer" or key < 1 then return 0 end
    max, count = math.max(max, key), count + 1
  end
  if max > 10 and max > 2 * count then fail("Cannot serialise table: excessively sparse array") end
  return max
end

local function encode(value, depth)
  local kind = type(value)
  if kind == "string" then return quote(value) end
  if kind == "number" then return encode_number(value) end
  if kind == "boolean" then return tostring(value) end
  if value == nil or value == null then return "null" end
  if kind ~= "table" then fail("Cannot serialise " .. kind .. ": type not supported") end
  if depth > MAX_DEPTH then fail(format("Cannot serialise, excessive nesting (%d)", depth)) end
  local parts, length = {}, get_array_length(value)
  for i = 1, length do parts[i] = encode(rawget(value, i), depth + 1) end
  if length > 0 then return "[" .. concat(parts, ",") .. "]" end
  for key, item in next, value do
    local name = type(key) == "string" and key or type(key) == "number" and encode_number(key)
    if not name then fail("Cannot serialise " .. type(key) .. ": table key must be a number or string") end
    parts[#parts + 1] = quote(name) .. ":" .. encode(item, depth + 1)
  end
  -- The order of the keys in a table differs between interpreters, but scripts compare the texts of equal objects.
  lib.globals.table.sort(parts)
  return "{" .. concat(parts, ",") .. "}"
end

function cjson.encode(...)
  if select("#", ...) ~= 1 then lib.bad_argument(1, "encode", "expected 1 argument") end
  return encode(..., 1)
end

local TOKEN_NAMES = {
  [""] = "T_END", ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END",
  [":"] = "T_COLON", [","] = "T_COMMA", ['"'] = "T_STRING",
}
local LITERALS = { ["true"] = true, ["false"] = false, null = null }

local function reject(text, position, expected, found)
  local character = sub(text, position, position)
  found = found or TOKEN_NAMES[character] or find(character, "[%d-]") and "T_NUMBER" or "invalid token"
  fail(format("Expected %s but found %s at character %d", expected, found, position))
end

-- Returns the next character that is not white space, and its position.
local function peek(text, position)
  position = find(text, "[^ \t\r\n]", position) or #text + 1
  return sub(text, position, position), position
end

local function decode_code_point(text, position)
  local code = tonumber(string.match(text, "^\\u(%x%x%x%x)", position) or "", 16)
  local low = code and code & 0xfc00 == 0xd800 and string.match(text, "^\\u([dD][c-fC-F]%x%x)", position + 6)
  if low then return utf8.char(0x10000 + ((code & 0x3ff) << 10) + (tonumber(low, 16) & 0x3ff)), position + 12 end
  if not code or code & 0xf800 == 0xd800 then reject(text, position, "value", "invalid unicode escape code") end
  return utf8.char(code), position + 6
end

local function decode_string(text, position)
  local parts = {}
  while true do
    local stop = find(text, '["\\]', position) or reject(text, #text + 1, "value", "unexpected end of string")
    parts[#parts + 1] = sub(text, position, stop - 1)
    if byte(text, stop) == 34 then return concat(parts), stop + 1 end
    local letter = sub(text, stop + 1, stop + 1)
    if letter == "u" then
      parts[#parts + 1], position = decode_code_point(text, stop)
    else
      parts[#parts + 1], position = UNESCAPED[letter] or reject(text, stop, "value", "invalid escape code"), stop + 2
    end
  end
end

local decode

local function decode_table(text, position, depth, closing)
  if depth > MAX_DEPTH then fail(format("Found too many nested data structures (%d) at character %d", depth, position)) end
  local result, character = {}, nil
  character, position = peek(text, position + 1)
  if character == closing then return result, position + 1 end
  while true do
    local key = #result + 1
    if closing == "}" then
      if character ~= '"' then reject(text, position, "object key string") end
      key, position = decode_string(text, position + 1)
      character, position = peek(text, position)
      position = character == ":" and position + 1 or reject(text, position, "colon")
    end
    result[key], position = decode(text, position, depth + 1)
    character, position = peek(text, position)
    if character == closing then return result, position + 1 end
    if character ~= "," then reject(text, position, closing == "}" and "comma or object end" or "comma or array end") end
    character, position = peek(text, position + 1)
  end
end

function decode(text, from, depth)
  local character, position = peek(text, from)
  if character == '"' then return decode_string(text, position + 1) end
  if character == "{" or character == "[" then return decode_table(text, position, depth, character == "{" and "}" or "]") end
  local word = string.match(text, "^[%w.+-]*", position)
  local value = LITERALS[word]
  if value == nil then value = lib.globals.tonumber(word) or reject(text, position, "value") end
  return value, position + #word
end

function cjson.decode(...)
  if select("#", ...) ~= 1 then lib.bad_argument(1, "decode", "expected 1 argument") end
  local text = lib.check_string(..., 1, "decode")
  local value, after = decode(text, 1, 1)
  local character, position = peek(text, after)
  if character ~= "" then reject(text, position, "the end") end
  return value
end
