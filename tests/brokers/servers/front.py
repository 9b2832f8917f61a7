"""A port with mutual TLS before a server: front.py PORT SERVER_PORT CERTIFICATE."""

import asyncio
import ssl
import sys
from contextlib import closing, suppress


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with closing(sink), suppress(OSError):
        while data := await source.read(1 << 16):
            sink.write(data)


async def serve(port: str, server_port: str, certificate: str) -> None:
    async def join(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection("127.0.0.1", int(server_port))
        await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="ca.pem")
    tls.load_cert_chain(certificate, "loopback.key")
    tls.verify_mode = ssl.CERT_REQUIRED
    await (await asyncio.start_server(join, "127.0.0.1", int(port), ssl=tls)).serve_forever()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
