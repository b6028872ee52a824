-- Each `boss.spawn` event adds a boss to a queue. The first one stands in the arena until it dies.

local cairn = ...
local ARENA = vector.new(0, 10, 0)
local SAVE = minetest.get_worldpath() .. "/bosses.json"

local queue, cursor = {}, nil
local file = io.open(SAVE)
if file then
    local saved = assert(minetest.parse_json(file:read("*a")))
    file:close()
    queue, cursor = saved.queue or {}, saved.cursor
end

-- One atomic write has both the bosses and the cursor, so a crash neither repeats nor loses a boss.
local function save()
    assert(minetest.safe_file_write(SAVE, minetest.write_json({ queue = queue, cursor = cursor })))
end

cairn.subscribe("boss.spawn", cursor, function(next_cursor, event)
    if event then
        table.insert(queue, { instant_ms = event.instant_ms, hp = event.payload.hp })
        minetest.chat_send_all("A golem awaits at " .. minetest.pos_to_string(ARENA))
    end
    cursor = next_cursor
    save()
end)

minetest.register_entity("cairn:golem", {
    -- The map is saved at other times than the queue, so it must not keep a copy.
    initial_properties = { static_save = false, visual = "item", wield_item = "default:mossycobble" },
    on_death = function()
        table.remove(queue, 1)
        save()
    end,
})

local golem
minetest.register_globalstep(function()
    local is_alive = golem and golem:get_pos()
    if queue[1] and not is_alive and minetest.compare_block_status(ARENA, "active") then
        golem = minetest.add_entity(ARENA, "cairn:golem")
        golem:set_hp(queue[1].hp)
    end
end)
