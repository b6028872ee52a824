name: Café
slots: 16
