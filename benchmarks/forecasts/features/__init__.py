"""The scale ``features``: a small network learns from stored features of several views of each image.

A run at this scale has the settings of any other run. The name of its encoder tells it apart (`encoder`).
"""
