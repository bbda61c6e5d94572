-- SPDX-License-Identifier: Apache-2.0
--
-- A script for one wrk thread, used by gateway.sh: wrk ... -- own|sqs send|receive|delete|poll TOPIC SECONDS FILE
-- "receive" writes its receipt handles to FILE, and "delete" uses them up. It prints "result RATE" and exits. It prints no
-- result if a request fails, or if a receive returns no message.
local ffi = require("ffi")
ffi.cdef("struct timespec { long sec, nsec; }; int clock_gettime(int, struct timespec *); void _exit(int);")

local clock = ffi.new("struct timespec")
local function now()
        ffi.C.clock_gettime(1, clock)
        return tonumber(clock.sec) + tonumber(clock.nsec) / 1e9
end

local function exit(file, line)
        file:write(line, "\n")
        file:flush()
        ffi.C._exit(0)
end

local function own_request(action, topic)
        local queue = "/consumer-groups/workers/topics/" .. topic
        local path, body = unpack(({
                send = { "/topics/" .. topic .. "/produce", '{"value":"VALUE"}' },
                receive = { queue .. "/receive", '{"max_messages":1,"lease_ms":600000,"wait_ms":20000}' },
                delete = { queue .. "/ack", '{"lease":"HANDLE"}' },
        })[action])
        return path, { ["Content-Type"] = "application/json" }, body
end

-- The headers are as long as an SDK's.
local function sqs_request(action, topic)
        local target, fields = unpack(({
                send = { "SendMessage", '"MessageBody":"VALUE"' },
                receive = { "ReceiveMessage", '"MaxNumberOfMessages":1,"VisibilityTimeout":600,"WaitTimeSeconds":20' },
                delete = { "DeleteMessage", '"ReceiptHandle":"HANDLE"' },
                poll = { "ReceiveMessage", '"MaxNumberOfMessages":10,"WaitTimeSeconds":20' },
        })[action])
        return "/", {
                ["Content-Type"] = "application/x-amz-json-1.0",
                ["X-Amz-Target"] = "AmazonSQS." .. target,
                ["X-Amz-Date"] = os.getenv("SQS_DATE") or "20260101T000000Z",
                ["X-Amz-Security-Token"] = os.getenv("SQS_TOKEN"),
                ["Authorization"] = os.getenv("SQS_AUTHORIZATION") or "AWS4-HMAC-SHA256 Credential=drmq/20260101/us-east-1/sqs/aws4_request, " ..
                        "SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature=" .. string.rep("0", 64),
        }, '{"QueueUrl":"http://localhost/000000000000/' .. topic .. '",' .. fields .. "}"
end

local action, seconds, file, handle_pattern, path, headers, body, fixed_request, began
local handles, n_responses = {}, 0

function init(args)
        action, seconds, file = args[2], tonumber(args[4]), args[5]
        handle_pattern = args[1] == "sqs" and '"ReceiptHandle":"([^"]+)"' or '"lease":"([^"]+)"'
        path, headers, body = (args[1] == "sqs" and sqs_request or own_request)(action, args[3])
        body = body:gsub("VALUE", string.rep("x", 50))
        fixed_request = wrk.format("POST", path, headers, body)
        if action == "delete" then
                for line in io.lines(file) do table.insert(handles, 1, line) end
        end
end

local function finish()
        local rate = n_responses / (now() - began)
        if action == "receive" then
                local f = assert(io.open(file, "w"))
                f:write(table.concat(handles, "\n"), "\n")
                f:close()
        end
        exit(io.stdout, string.format("result %.0f", rate))
end

function request()
        began = began or now()
        if action ~= "delete" then return fixed_request end
        if #handles == 0 then finish() end
        return wrk.format("POST", path, headers, (body:gsub("HANDLE", { HANDLE = table.remove(handles) })))
end

function response(status, _, text)
        local handle = action == "receive" and text:match(handle_pattern)
        if status ~= 200 or handle == nil then exit(io.stderr, status .. " " .. text) end
        if handle then handles[#handles + 1] = handle end
        n_responses = n_responses + 1
        if action == "poll" and n_responses == 4000 or action ~= "poll" and now() - began >= seconds then finish() end
end
