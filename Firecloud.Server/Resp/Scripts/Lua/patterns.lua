-- string.find, match, gmatch and gsub. The native matcher backtracks without a time limit, so this one is written in Lua. It
-- uses the native matcher only to test one character against one class.
local lib = ...
local strings, fail, check_string, check_integer = lib.strings, lib.fail, lib.check_string, lib.check_integer
local byte, char, find, sub, concat, unpack = string.byte, string.char, string.find, string.sub, table.concat, table.unpack

local MAX_CAPTURES = 32
local MAX_NATIVE_NEEDLE = 16
local POSITION = -1 -- The end of a capture that returns its position.

-- Returns a table that maps each character code to whether it belongs to a class.
local function create_set(class)
  return setmetatable({}, {
    __index = function(set, code)
      set[code] = find(char(code), class) ~= nil
      return set[code]
    end,
  })
end

-- Returns the set of the character class at a position, and the position after the class. For a malformed class,
-- returns nil and the error.
local function parse_class(pattern, start)
  local first, last = sub(pattern, start, start), start
  if first == "%" then
    if start == #pattern then return nil, "malformed pattern (ends with '%')" end
    return create_set("[" .. sub(pattern, start, start + 1) .. "]"), start + 2
  elseif first ~= "[" then
    return first == "." and create_set(".") or { [byte(first)] = true }, start + 1
  end
  last = sub(pattern, start + 1, start + 1) == "^" and start + 2 or start + 1
  repeat
    if last > #pattern then return nil, "malformed pattern (missing ']')" end
    last = last + (sub(pattern, last, last) == "%" and 2 or 1)
  until sub(pattern, last, last) == "]"
  return create_set(sub(pattern, start, last)), last + 1
end

local QUANTIFIERS = { ["*"] = true, ["+"] = true, ["-"] = true, ["?"] = true }

-- Lua 5.1 reports a malformed part of a pattern only when matching reaches it, so the error becomes the last item.
local function end_with_error(items, message)
  items[#items + 1] = { kind = "error", message = message }
  return items
end

local function parse(pattern)
  local items, open, position = { captures = 0 }, {}, 1
  while position <= #pattern do
    local one, two, item = sub(pattern, position, position), sub(pattern, position, position + 1), {}
    if one == "(" then
      items.captures = items.captures + 1
      if items.captures > MAX_CAPTURES then return end_with_error(items, "too many captures") end
      item.kind, item.capture, position = two == "()" and "position" or "open", items.captures, position + (two == "()" and 2 or 1)
      if item.kind == "open" then open[#open + 1] = item.capture end
    elseif one == ")" then
      if #open == 0 then return end_with_error(items, "invalid pattern capture") end
      item.kind, item.capture, position = "close", table.remove(open), position + 1
    elseif one == "$" and position == #pattern then
      item.kind, position = "end", position + 1
    elseif two == "%b" then
      item.kind, item.opening, item.closing = "balanced", byte(pattern, position + 2, position + 3)
      if not item.closing then return end_with_error(items, "unbalanced pattern") end
      position = position + 4
    elseif two == "%f" then
      if sub(pattern, position + 2, position + 2) ~= "[" then
        return end_with_error(items, "missing '[' after '%f' in pattern")
      end
      item.kind, item.set, position = "frontier", parse_class(pattern, position + 2)
      if not item.set then return end_with_error(items, position) end
    elseif find(two, "^%%%d") then
      item.kind, item.capture, position = "reference", tonumber(sub(two, 2)), position + 2
      local is_valid = item.capture >= 1 and item.capture <= items.captures
      for _, capture in ipairs(open) do is_valid = is_valid and capture ~= item.capture end
      if not is_valid then return end_with_error(items, "invalid capture index") end
    else
      item.kind, item.set, position = "one", parse_class(pattern, position)
      if not item.set then return end_with_error(items, position) end
      local quantifier = sub(pattern, position, position)
      if QUANTIFIERS[quantifier] then item.kind, position = quantifier, position + 1 end
    end
    items[#items + 1] = item
  end
  return #open > 0 and end_with_error(items, "unfinished capture") or items
end

-- Matches the items from an index at a position of the text. Returns the position after the match, or nil.
local function match(state, index, position)
  local item, text = state.items[index], state.text
  if not item then return position end
  local kind, set = item.kind, item.set
  if kind == "one" then
    return position <= #text and set[byte(text, position)] and match(state, index + 1, position + 1) or nil
  elseif kind == "*" or kind == "+" or kind == "?" then
    local stop, limit = position, kind == "?" and math.min(position, #text) or #text
    while stop <= limit and set[byte(text, stop)] do stop = stop + 1 end
    for rest = stop, kind == "+" and position + 1 or position, -1 do
      local result = match(state, index + 1, rest)
      if result then return result end
    end
    return nil
  elseif kind == "-" then
    for rest = position, #text + 1 do
      local result = match(state, index + 1, rest)
      if result or rest > #text or not set[byte(text, rest)] then return result end
    end
  elseif kind == "open" or kind == "position" then
    state.starts[item.capture], state.stops[item.capture] = position, POSITION
  elseif kind == "close" then
    state.stops[item.capture] = position - 1
  elseif kind == "error" then
    fail(item.message)
  elseif kind == "end" then
    if position <= #text then return nil end
  elseif kind == "frontier" then
    if set[position > 1 and byte(text, position - 1) or 0] or not set[byte(text, position) or 0] then return nil end
  elseif kind == "reference" then
    local stop = state.stops[item.capture]
    local captured = sub(text, state.starts[item.capture], stop)
    if stop == POSITION or sub(text, position, position + #captured - 1) ~= captured then return nil end
    position = position + #captured
  else
    if byte(text, position) ~= item.opening then return nil end
    local depth = 1
    repeat
      position = position + 1
      local code = byte(text, position)
      if not code then return nil end
      depth = code == item.closing and depth - 1 or code == item.opening and depth + 1 or depth
    until depth == 0
    position = position + 1
  end
  return match(state, index + 1, position)
end

local function create_state(text, pattern, name, may_anchor)
  text, pattern = check_string(text, 1, name), check_string(pattern, 2, name)
  local is_anchored = may_anchor and sub(pattern, 1, 1) == "^"
  local items = parse(is_anchored and sub(pattern, 2) or pattern)
  return { text = text, items = items, is_anchored = is_anchored, starts = {}, stops = {} }
end

-- Returns the first and the last position of the next match, or nil.
local function search(state, from)
  for first = from, state.is_anchored and from or #state.text + 1 do
    local after = match(state, 1, first)
    if after then return first, after - 1 end
  end
end

-- Returns the captures of the last match. If a range is given, a pattern without captures returns that range.
local function get_captures(state, first, last)
  if state.items.captures == 0 and first then return sub(state.text, first, last) end
  local captures = {}
  for i = 1, state.items.captures do
    captures[i] = state.stops[i] == POSITION and state.starts[i] * 1.0 or sub(state.text, state.starts[i], state.stops[i])
  end
  return unpack(captures)
end

local function get_start(text, start, name)
  start = check_integer(start, 3, name, 1)
  return math.max(1, math.min(start < 0 and #text + start + 1 or start, #text + 1))
end

local function find_plain(text, needle, from)
  local head = sub(needle, 1, MAX_NATIVE_NEEDLE)
  while true do
    local first = find(text, head, from, true)
    if not first then return nil end
    if sub(text, first, first + #needle - 1) == needle then return first * 1.0, first + #needle - 1.0 end
    from = first + 1
  end
end

function strings.find(text, pattern, start, is_plain)
  text, pattern = check_string(text, 1, "find"), check_string(pattern, 2, "find")
  start = get_start(text, start, "find")
  if is_plain or (#pattern < 1024 and not find(pattern, "[%^$*+?.(%[%%-]")) then return find_plain(text, pattern, start) end
  local state = create_state(text, pattern, "find", true)
  local first, last = search(state, start)
  if not first then return nil end
  return first * 1.0, last * 1.0, get_captures(state)
end

function strings.match(text, pattern, start)
  local state = create_state(text, pattern, "match", true)
  local first, last = search(state, get_start(state.text, start, "match"))
  if not first then return nil end
  return get_captures(state, first, last)
end

function strings.gmatch(text, pattern)
  local state, from = create_state(text, pattern, "gmatch", false), 1
  return function()
    local first, last = search(state, from)
    if not first then return end
    from = math.max(last, first) + 1
    return get_captures(state, first, last)
  end
end

strings.gfind = strings.gmatch

local function expand(template, whole, captures)
  local parts, position = {}, 1
  while true do
    local start = find(template, "%", position, true)
    parts[#parts + 1] = sub(template, position, start and start - 1)
    if not start then return concat(parts) end
    local letter = sub(template, start + 1, start + 1)
    local number = tonumber(letter)
    local part = not number and letter or number == 0 and whole or captures[number] or fail("invalid capture index")
    parts[#parts + 1], position = check_string(part), start + 2
  end
end

local function replace(state, first, last, replacement)
  local kind, whole, value = type(replacement), sub(state.text, first, last), nil
  if kind == "string" then return expand(replacement, whole, { get_captures(state, first, last) }) end
  if kind == "table" then value = replacement[get_captures(state, first, last)] end
  if kind == "function" then value = replacement(get_captures(state, first, last)) end
  if not value then return whole end
  if type(value) ~= "string" and type(value) ~= "number" then fail("invalid replacement value (a " .. type(value) .. ")") end
  return check_string(value)
end

function strings.gsub(text, pattern, replacement, max_count)
  local state, kind = create_state(text, pattern, "gsub", true), type(replacement)
  if kind == "string" or kind == "number" then
    replacement = check_string(replacement)
  elseif kind ~= "table" and kind ~= "function" then
    lib.bad_argument(3, "gsub", "string/function/table expected")
  end
  local parts, copied, from, count = {}, 0, 1, 0
  max_count = math.min(check_integer(max_count, 4, "gsub", math.maxinteger), state.is_anchored and 1 or math.maxinteger)
  while count < max_count do
    local first, last = search(state, from)
    if not first then break end
    parts[2 * count + 1] = sub(state.text, copied + 1, first - 1)
    parts[2 * count + 2] = replace(state, first, last, replacement)
    copied, from, count = last, math.max(last, first) + 1, count + 1
  end
  parts[2 * count + 1] = sub(state.text, copied + 1)
  return concat(parts), count * 1.0
end
