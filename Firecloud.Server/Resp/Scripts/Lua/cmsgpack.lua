-- The interface of lua-cmsgpack. Tables are traversed here, where the script's limits apply. The host converts between
-- MessagePack and a flat list of items, which MessagePackItems.cs describes.
local lib = ...
local fail, unpack = lib.fail, lib.globals.unpack
local yield, concat, format = coroutine.yield, table.concat, string.format

-- These numbers are members of LuaStep.
local PACK, UNPACK = 7, 8
local NIL, EMPTY_MAP = -1, -2
local MAX_DEPTH, ITEMS_PER_CALL = 16, 1024

local cmsgpack = { _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0" }
lib.globals.cmsgpack = lib.protect(cmsgpack)

-- The order of the keys in a table differs between interpreters, but equal tables must have equal encodings.
local function is_before(left, right)
  local kind = type(left)
  if kind ~= type(right) then return kind < type(right) end
  return (kind == "string" or kind == "number") and left < right
end

local function add_item(output, item)
  local items = output.items
  items[#items + 1] = item
  if #items == ITEMS_PER_CALL then output[#output + 1], output.items = yield(PACK, items), {} end
end

local function add_value(output, value, depth)
  local kind = type(value)
  if kind == "string" or kind == "boolean" then return add_item(output, value) end
  if kind == "number" then return add_item(output, value * 1.0) end
  if kind ~= "table" or depth == MAX_DEPTH then return add_item(output, NIL) end
  local keys, max = {}, 0
  for key in next, value do
    keys[#keys + 1] = key
    max = math.type(key) == "integer" and key > 0 and math.max(max, key) or math.huge
  end
  local is_array = max == #keys
  add_item(output, is_array and #keys or EMPTY_MAP - #keys)
  if not is_array then lib.globals.table.sort(keys, is_before) end
  for i, key in ipairs(keys) do
    if not is_array then add_value(output, key, depth + 1) end
    add_value(output, rawget(value, is_array and i or key), depth + 1)
  end
end

function cmsgpack.pack(...)
  local values, output = table.pack(...), { items = {} }
  if values.n == 0 then lib.bad_argument(0, "pack", "MessagePack pack needs input.") end
  for i = 1, values.n do add_value(output, values[i], 0) end
  output[#output + 1] = yield(PACK, output.items)
  return concat(output)
end

-- Returns the value that starts with the item at an index, and the index after that value.
local function to_value(items, index)
  local item = items[index]
  index = index + 1
  if math.type(item) ~= "integer" then return item, index end
  if item == NIL then return nil, index end
  local result = {}
  for i = 1, item < 0 and EMPTY_MAP - item or item do
    local key = i
    if item < 0 then key, index = to_value(items, index) end
    result[key], index = to_value(items, index)
  end
  return result, index
end

-- Returns up to a number of values. As in Redis, the next offset precedes them unless both numbers are 0.
local function unpack_values(name, text, limit, offset)
  text = lib.check_string(text, 1, name)
  if offset < 0 or limit < 0 then fail(format("Invalid request to unpack with offset of %d and limit of %d.", offset, limit)) end
  if offset > #text then fail(format("Start offset %d greater than input length %d.", offset, #text)) end
  local is_all = limit == 0 and offset == 0
  local items, length = yield(UNPACK, { string.sub(text, offset + 1) }, is_all and #text or math.min(limit, #text))
  if type(items) == "string" then fail(items) end
  local values, count, index = { [0] = offset + length == #text and -1.0 or (offset + length) * 1.0 }, 0, 1
  while index <= #items do
    count = count + 1
    values[count], index = to_value(items, index)
  end
  return unpack(values, is_all and 1 or 0, count)
end

function cmsgpack.unpack(text) return unpack_values("unpack", text, 0, 0) end

function cmsgpack.unpack_one(text, offset)
  return unpack_values("unpack_one", text, 1, lib.check_integer(offset, 2, "unpack_one", 0))
end

function cmsgpack.unpack_limit(text, limit, offset)
  local name = "unpack_limit"
  return unpack_values(name, text, lib.check_integer(limit, 2, name), lib.check_integer(offset, 3, name, 0))
end
