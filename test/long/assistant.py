"""Calls the tools in argv[3] with Python's MCP client, and prints their answers as JSON."""

import asyncio
import json
import os
import ssl
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def main(url: str, mode: str, calls: str) -> None:
    headers = {"Authorization": f"Bearer {os.environ['NOVACRON_TOKEN']}"}
    trust = ssl.create_default_context()
    async with (
        httpx2.AsyncClient(headers=headers, timeout=60, trust_env=False, verify=trust) as http,
        Client(streamable_http_client(url, http_client=http), mode=mode) as client,
    ):
        tools = [tool.name for tool in (await client.list_tools()).tools]
        answers = [
            (await client.call_tool(name, arguments)).structured_content
            for name, arguments in json.loads(calls)
        ]
        print(json.dumps({"version": client.protocol_version, "tools": tools, "answers": answers}))


asyncio.run(main(*sys.argv[1:]))
