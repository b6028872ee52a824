-- The parts of Cairn's C library that this mod uses, through LuaJIT's FFI.

local insecure = ...
local ffi = insecure.require("ffi")

local function setting(name)
    return (assert(minetest.settings:get(name), "minetest.conf has no " .. name))
end

-- Other mods cannot change settings that begin with `secure.`.
local sdk, agent = setting("secure.cairn_sdk"), setting("secure.cairn_agent")

-- The FFI has no preprocessor.
local header = assert(insecure.io.open(sdk .. "/include/cairn.h"))
ffi.cdef((header:read("*a"):gsub("#ifdef __cplusplus.-#endif", ""):gsub("\n#[^\n]*", "")))
header:close()
local lib = ffi.load(sdk .. "/lib/libcairn.so")

local function check(status)
    if status ~= lib.CAIRN_OK then
        error("Cairn: " .. ffi.string(lib.cairn_error()), 2)
    end
end

local function text(value)
    return ffi.string(value.data, value.length)
end

local channel = setting("cairn_channel")
local opened = ffi.new("cairn_rules *[1]")
check(lib.cairn_open(agent, channel, nil, nil, nil, opened))
local rules = opened[0]

local cairn = {}

-- Follows new versions, and shows the agent that the game makes progress.
function cairn.tick()
    if rules then
        lib.cairn_update(rules, nil)
    end
end

-- Reports an orderly exit. Minetest may run another step afterwards.
function cairn.close()
    lib.cairn_close(rules)
    rules = nil
end

-- Rolls a loot table, and returns item strings. An error fails this host's canary and returns nil.
function cairn.roll(loot_table)
    if not rules then
        return nil
    end
    local answer = ffi.new("cairn_answer")
    if lib.cairn_roll(rules, loot_table, 1, lib.cairn_fresh_seed(), nil, 0, answer) ~= lib.CAIRN_OK then
        lib.cairn_signal(rules, false, ffi.string(lib.cairn_error()))
        return nil
    end
    local items = {}
    for index = 0, tonumber(answer.drop_count) - 1 do
        local drop = answer.drops[index]
        table.insert(items, text(drop.item) .. " " .. drop.count)
    end
    return items
end

-- Calls `on_message(cursor, event)` for each message after `cursor`. `event` is nil for a notice.
function cairn.subscribe(topic, cursor, on_message)
    local consumer, message = ffi.new("cairn_consumer *[1]"), ffi.new("cairn_message")
    local topics, channels = ffi.new("const char *[1]", { topic }), ffi.new("const char *[1]", { channel })
    check(lib.cairn_consumer_open(agent, setting("cairn_consumer"), topics, 1, channels, 1, cursor, consumer))

    minetest.register_globalstep(function()
        check(lib.cairn_consumer_next(consumer[0], 0, message))
        if message.kind == lib.CAIRN_MESSAGE_NONE then
            return
        end
        local event
        if message.kind == lib.CAIRN_MESSAGE_EVENT then
            event = minetest.parse_json(text(message.payload))
        elseif message.kind == lib.CAIRN_MESSAGE_GAP then
            minetest.log("warning", "Cairn skipped events of " .. topic)
        end
        on_message(text(message.cursor), event)
        check(lib.cairn_consumer_ack(consumer[0], message.sequence))
    end)
end

return cairn
