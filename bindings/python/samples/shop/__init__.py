"""A typed FastAPI service on Quorate. The guide "FastAPI" explains it.

pip install fastapi uvicorn
quorate serve --folder data --name shop --share shop &
quorate schema apply shop.models:schema --attach shop
uvicorn shop.app:app --workers 4 --timeout-graceful-shutdown 5
"""
