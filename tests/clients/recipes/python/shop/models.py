from django.db import models


class Order(models.Model):
    total = models.IntegerField()
    placed = models.DateTimeField(auto_now_add=True)
    mailed = models.BooleanField(default=False)
