"""Packages that import `ssl`, read data files, or import modules while they run."""

import ssl
from datetime import datetime
from zoneinfo import ZoneInfo

import httpx
from slack_sdk.webhook import WebhookClient
from stdnum import isbn
from stdnum.eu import vat

URL = "https://127.0.0.1/"


def use(case: str) -> str:
    context = ssl.create_default_context()
    match case:
        case "httpx":
            httpx.get(URL)
        case "httpx-unverified":
            httpx.get(URL, verify=False)
        case "slack":
            WebhookClient(URL, ssl=context, retry_handlers=[]).send(text="hello")
        case "slack-certificate":
            context.load_cert_chain("client.pem")
            WebhookClient(URL, ssl=context).send(text="hello")
    summer = datetime(2024, 7, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    return f"{summer:%z} {isbn.format('9780471117094')} {vat.is_valid('NL004495445B01')}"
